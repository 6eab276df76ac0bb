# SPDX-License-Identifier: BSD-3-Clause
"""Without the preload library, Python's own calls refuse "capstan:" paths.

They would take such a path for a relative one. os.path.exists() would deny a checkpoint, so
that a training starts anew, and new checkpoints would go to a local directory "capstan:",
without a word. So guard() wraps the calls on which os.path, glob and pathlib are built. An
audit hook would need no wrapping, but misses os.stat(), and runs for every id() of the process:
deepcopy() then takes at least half as long again.
"""
from __future__ import annotations

import builtins
import ctypes
import functools
import glob
import io
import os
from typing import Any

from capstan import _hooks


def _advice(rest: str) -> str:
    return ('Run eval "$(capstan env)" first, and keep its LD_PRELOAD. Or give '
            f"capstan:///{rest.strip('/') or 'PATH'} as a string to what uses fsspec, a path "
            "below `capstan mount' to others, and capstan.torch.StorageWriter to "
            "torch.distributed.checkpoint")


def _check_missing(path: Any) -> None:
    """Raise neither OSError nor ValueError, which os.path.exists() passes over."""
    name = os.fsdecode(path) if isinstance(path, (str, bytes, os.PathLike)) else ""
    if "/capstan:/" in name or name.startswith("capstan:") and name != "capstan:":
        raise RuntimeError(f"{name}: this would be a local path, not the cluster's. "
                           + _advice(name.partition("capstan:")[2])) from None


class _Call:
    """Checks a path that was not found. Not a function, which would become a method where a
    class keeps os.stat as an attribute."""

    def __init__(self, module: Any, name: str):
        self._original = getattr(module, name)
        functools.update_wrapper(self, self._original)
        self.__module__, self._name = module.__name__, name

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        try:
            return self._original(*arguments, **options)
        except FileNotFoundError as error:
            _check_missing(error.filename)
            raise

    def __reduce__(self) -> str:
        return self._name


class _List(_Call):
    """glob lists "capstan:" for a pattern in the root."""

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        try:
            return self._original(*arguments, **options)
        except FileNotFoundError as error:
            if isinstance(error.filename, (str, bytes, os.PathLike)):
                _check_missing(os.fsdecode(error.filename) + "/")
            raise


class _Access(_Call):
    def __call__(self, path: Any, *arguments: Any, **options: Any) -> Any:
        if not (is_allowed := self._original(path, *arguments, **options)):
            _check_missing(path)
        return is_allowed


class _Mkdir(_Call):
    def __call__(self, path: Any, *arguments: Any, **options: Any) -> None:
        name = os.fsdecode(path)
        _, found, rest = f"/{name}/".partition("/capstan:/")
        if found:  # no OSError: os.makedirs() and others pass over some of those
            raise ValueError(
                f"{name}: this would be a local directory, not the cluster's. {_advice(rest)}")
        self._original(path, *arguments, **options)


def guard() -> None:
    if "mkdir" not in _hooks.ENABLED or hasattr(ctypes.CDLL(None), "capstan_posix_claim"):
        return
    for name, kind in {"mkdir": _Mkdir, "access": _Access, "listdir": _List, "scandir": _List,
                       "stat": _Call, "lstat": _Call, "open": _Call}.items():
        original, call = getattr(os, name), kind(os, name)
        for able in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks,
                     os.supports_effective_ids):
            if original in able:
                able.add(call)
        setattr(os, name, call)
    opener = _Call(io, "open")
    for module in io, builtins:
        setattr(module, "open", opener)
    globber = getattr(glob, "_StringGlobber", None)  # Python 3.13 has bound the originals there
    for name in "lstat", "scandir":
        if getattr(globber, name, None) is getattr(os, name).__wrapped__:
            setattr(globber, name, getattr(os, name))
