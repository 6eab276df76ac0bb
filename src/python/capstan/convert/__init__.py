# SPDX-License-Identifier: BSD-3-Clause
"""Makes a dataset of files (run.py), or of Python's objects (objects.py)."""
from __future__ import annotations

import errno
import importlib
import os
import sys

_LEAST_VERSIONS = {"numpy": (1, 17), "pyarrow": (15, 0), "datasets": (3, 2)}


def _check_libraries(*names: str) -> str | None:
    """What to install, if one of these libraries is missing or too old."""
    for name in names:
        remedy = "pip install '%s>=%d.%d'" % (name, *_LEAST_VERSIONS[name])
        try:
            version = importlib.import_module(name).__version__
        except (ImportError, AttributeError) as error:  # any directory may be named datasets
            return f"{sys.executable} lacks {name} ({error}): {remedy}"
        if tuple(map(int, version.split(".")[:2])) < _LEAST_VERSIONS[name]:
            return f"{name} {version} is too old: {remedy}"
    return None


def write(source: object, dest: str | os.PathLike[str], *, label: str | None = None,
          shard_size: int = 256 << 20, quiet: bool = False) -> None:
    """Write the rows of `source` as a dataset in the directory `dest`, and print a summary.

    `source` is a Dataset of Hugging Face's, an Arrow table, dataset or reader, a DataFrame, or
    an iterable of dicts, batches or frames. A mapping of these, such as a DatasetDict, has the
    splits. `label` names the column for Sample.label. Call it in one process. It raises
    capstan.Error, or what `source` raises, and then leaves no dataset.
    """
    from capstan._lib import Error
    if cause := _check_libraries("pyarrow"):
        raise Error(-errno.ENOENT, cause)
    from capstan.convert import objects
    objects.write(source, os.fspath(dest), label, shard_size, quiet)
