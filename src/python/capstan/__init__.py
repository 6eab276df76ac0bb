# SPDX-License-Identifier: BSD-3-Clause
"""Training data, weights and checkpoints for the ranks of a job.

    import capstan

    for batch in capstan.Dataset("capstan:///digits", batch=256, epochs=3):
        for sample in batch:
            train(sample.array)

The ranks are those of `comm`, else of torch.distributed, else of the launcher: mpirun,
torchrun or srun. All ranks make the same calls in the same order. What fails raises
capstan.Error. MPI is optional: mpi4py is imported only in a rank of mpirun, with the
first call that can use it.

capstan.torch has datasets for PyTorch, and capstan.fsspec the file system for
pandas and others.

The import wraps os.mkdir(), and under mpirun sys.exit(). CAPSTAN_PYTHON_HOOKS=none turns
off these and the hooks for PyTorch, which the manual's page on PyTorch lists.
"""
import importlib
import os
from typing import TYPE_CHECKING

from capstan import _end, _local_name, _mpi

if TYPE_CHECKING:
    from capstan._client import commit
    from capstan._lib import Error
    from capstan.checkpoint import Part, Saving, load_checkpoint, save_checkpoint
    from capstan.dataset import Batch, Dataset, Sample
    from capstan.packing import pack
    from capstan.safetensors import SafeTensors, load_safetensors

__all__ = ["Batch", "Dataset", "Error", "Part", "SafeTensors", "Sample", "Saving",
           "commit", "load_checkpoint", "load_safetensors", "pack", "save_checkpoint"]

_HOMES = {"Error": "_lib", "Part": "checkpoint", "Saving": "checkpoint",
          "load_checkpoint": "checkpoint", "save_checkpoint": "checkpoint",
          "Batch": "dataset", "Dataset": "dataset", "Sample": "dataset",
          "SafeTensors": "safetensors", "load_safetensors": "safetensors",
          "pack": "packing", "commit": "_client"}


def __getattr__(name):
    if name in _HOMES:
        value = getattr(importlib.import_module("capstan." + _HOMES[name]), name)
        globals()[name] = value
        return value
    if name in ("_dtypes", *_HOMES.values()):
        return importlib.import_module("capstan." + name)
    raise AttributeError(f"module 'capstan' has no attribute '{name}'")


def __dir__() -> list[str]:
    """pydoc and completion find the names that are not imported yet."""
    return sorted({*globals(), *__all__})


_local_name.guard()
if _mpi.is_worker():
    if _mpi.is_launched():
        os.environ["MPI4PY_RC_INITIALIZE"] = "false"
else:
    _end.watch()
