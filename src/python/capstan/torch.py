# SPDX-License-Identifier: BSD-3-Clause
"""Datasets for torch.utils.data.DataLoader, and weights as tensors.

    data = capstan.torch.ImageFolder("capstan:///images", transform)
    sampler = torch.utils.data.DistributedSampler(data)
    for images, labels in torch.utils.data.DataLoader(
            data, batch_size=64, sampler=sampler, num_workers=4):
        ...

IterableDataset shuffles, batches and reads ahead by itself:

    data = capstan.torch.IterableDataset("capstan:///digits", transform=decode,
                                         batch_size=64)
    for images, labels in torch.utils.data.DataLoader(data, batch_size=None):
        ...

    model.load_state_dict(capstan.torch.load_safetensors("capstan:///model"))

StorageReader and StorageWriter are for torch.distributed.checkpoint: see
capstan.distributed.
"""
from __future__ import annotations

import errno
import importlib
import os
from typing import Any, Callable, Iterable

import numpy
import torch

from capstan import _checkpoint_id, _dtypes, checkpoint
from capstan._lib import Error
from capstan._process_group import init_process_group
from capstan._torch_data import Dataset, ImageFolder, image
from capstan._torch_iterable import IterableDataset
from capstan._torch_mixture import Mixture
from capstan.safetensors import load

__all__ = ["Dataset", "ImageFolder", "IterableDataset", "Mixture", "image",
           "init_process_group", "load_checkpoint", "load_safetensors"]

# What NumPy has no type for, and which of them this PyTorch has.
_TYPES = {kind: getattr(torch, name) for kind, name in _dtypes.TORCH.items()
          if hasattr(torch, name)}
# Where there are no unsigned numbers of more than 8 bits (before PyTorch 2.3).
_WIDER = {} if hasattr(torch, "uint16") else {"u2": "i4", "u4": "i8", "u8": "i8"}

_checkpoint_id.install()


def _tensor(kind: str, array: numpy.ndarray) -> torch.Tensor:
    if kind in _TYPES:  # then the array is its bits
        signed = array.view(f"i{array.itemsize}")
        return torch.from_numpy(signed).view(_TYPES[kind])
    wider = _WIDER.get(array.dtype.str[1:])
    if wider is None:
        return torch.from_numpy(array)
    if array.size > 0 and array.max() >= 1 << 63:
        raise Error(-errno.ERANGE, "U64 beyond 2**63 needs PyTorch 2.3")
    return torch.from_numpy(array.astype(wider))


def load_safetensors(path: str | os.PathLike, comm: Any = None, info: Any = None,
                     shard: str | Callable[[str, tuple[int, ...]], Any] | None = None,
                     share: bool = True, rename: bool = True) -> dict[str, torch.Tensor]:
    """capstan.load_safetensors() with PyTorch's types: BF16 is torch.bfloat16,
    F8_E4M3 torch.float8_e4m3fn. Where this PyTorch lacks a type, the values come in
    one that holds them exactly: float32 for F8_..., int32 or int64 for U16, U32 and
    U64. Tied weights, which a file has once, come under all their names.

    rename  where transformers is imported and would rename or convert tensors, as for
            Mixtral, whole tensors come as the model's load_state_dict() takes them"""
    return load(path, comm, info, _TYPES, _tensor, shard, share, True, rename)


def load_checkpoint(path: str | os.PathLike, comm: Any = None,
                    names: Iterable[str] | None = None,
                    rows: dict[str, tuple[int, int]] | None = None,
                    info: Any = None, rank: int | None = None
                    ) -> tuple[dict[str, torch.Tensor], Any]:
    """capstan.load_checkpoint() with the types of the tensors that were saved, on the CPU.
    NumPy's arrays come as tensors only if the state had nothing else."""
    return checkpoint.load(path, comm, names, rows, info, _TYPES, _tensor, rank)


def __getattr__(name: str) -> Any:
    # Not before they are asked for: PyTorch needs a second for what they stand on.
    if name in ("StorageReader", "StorageWriter"):
        return getattr(importlib.import_module("capstan.distributed"), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
