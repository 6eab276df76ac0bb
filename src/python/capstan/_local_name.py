# SPDX-License-Identifier: BSD-3-Clause
"""No local directory gets the name "capstan:".

fsspec, and with it Lightning and PyTorch's own writer, takes "capstan:/run" for a relative
path; so does all that knows only local files, however it is spelled. Checkpoints would go
to the disk of one node, without a word. So guard() wraps os.mkdir(), which os.makedirs() and
pathlib call too. An audit hook would need no wrapping, but runs for every id() of the process:
deepcopy() then takes at least half as long again.
"""
from __future__ import annotations

import functools
import os
from typing import Any

from capstan import _hooks


def _check(path: str) -> None:
    _, found, rest = f"/{path}/".partition("/capstan:/")
    if found:  # no OSError: os.makedirs() and others pass over some of those
        raise ValueError(
            f"{path}: this would be a local directory, not the cluster's. "
            f"Give capstan:///{rest.strip('/') or 'PATH'} as a string to what uses fsspec, a path "
            "below `capstan mount' to others, and capstan.torch.StorageWriter to "
            "torch.distributed.checkpoint")


class _Mkdir:
    """Not a function, which would become a method where a class keeps os.mkdir as an attribute."""

    def __init__(self, original: Any):
        functools.update_wrapper(self, original)
        self._original, self.__module__ = original, "os"

    def __call__(self, path: Any, *arguments: Any, **options: Any) -> None:
        _check(os.fsdecode(path))
        self._original(path, *arguments, **options)

    def __reduce__(self) -> str:
        return "mkdir"


def guard() -> None:
    if "mkdir" not in _hooks.ENABLED:
        return
    mkdir = _Mkdir(os.mkdir)
    if os.mkdir in os.supports_dir_fd:
        os.supports_dir_fd.add(mkdir)
    os.mkdir = mkdir
