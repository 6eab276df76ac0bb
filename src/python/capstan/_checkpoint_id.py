# SPDX-License-Identifier: BSD-3-Clause
"""checkpoint_id="capstan:/x" for torch.distributed.checkpoint.

PyTorch takes an id without "://" for a local directory, and would save to ./capstan:/x.
It has no registry of storages, so install() wraps the function that chooses one, when
PyTorch imports it: such an id gets StorageWriter or StorageReader. PyTorch's own writer
refuses to make a local directory "capstan:". "capstan:///x" stays fsspec's.
"""
from __future__ import annotations

import errno
import functools
import importlib
import importlib.util
import os
import sys
from typing import Any

_PACKAGE = "torch.distributed.checkpoint"


def _storage(given: Any, checkpoint_id: Any, is_reader: bool) -> Any:
    name = os.fsdecode(checkpoint_id or "")
    if given is not None or not name.startswith("capstan:") or "://" in name:
        return given
    ours = importlib.import_module("capstan.distributed")
    return (ours.StorageReader if is_reader else ours.StorageWriter)._for_id(name)


def _choose(original: Any, storage: Any, checkpoint_id: Any, reader: bool = False) -> Any:
    return original(_storage(storage, checkpoint_id, reader), checkpoint_id, reader)


def _execute_save(original: Any, *arguments: Any, **options: Any) -> Any:
    """The process that saves in the background may not import this package by itself."""
    options["storage_writer"] = _storage(options.get("storage_writer"),
                                         options.get("checkpoint_id"), False)
    return original(*arguments, **options)


def _mkdir(original: Any, file_system: Any, path: Any) -> None:
    if os.fsdecode(path).startswith("capstan:"):
        raise OSError(errno.EINVAL, "FileSystemWriter would make a local directory of this "
                                    "name: take capstan.torch.StorageWriter", os.fsdecode(path))
    original(file_system, path)


def _wrap(owner: Any, name: str, wrapper: Any) -> None:
    original = getattr(owner, name, None)  # versions of PyTorch differ
    if original is not None:
        setattr(owner, name, functools.wraps(original)(
            lambda *arguments, **options: wrapper(original, *arguments, **options)))


def _wrap_all() -> None:
    def find(module: str, name: str) -> Any:
        return getattr(sys.modules.get(f"{_PACKAGE}.{module}"), name, None)

    for module in "state_dict_saver", "state_dict_loader":
        _wrap(sys.modules.get(f"{_PACKAGE}.{module}"), "_storage_setup", _choose)
    _wrap(find("_async_process_executor", "_ProcessBasedAsyncCheckpointExecutor"),
          "execute_save", _execute_save)
    _wrap(find("filesystem", "FileSystem"), "mkdir", _mkdir)


def _exec_module(original: Any, module: Any) -> None:
    original(module)
    _wrap_all()


class _Finder:
    """Calls _wrap_all() after the package is imported, which takes a second: programs
    that do not use it shall not pay."""

    _is_finding = False

    def find_spec(self, name: str, *_: Any) -> Any:
        if name != _PACKAGE or self._is_finding:
            return None
        self._is_finding = True
        try:
            spec = importlib.util.find_spec(name)
        finally:
            self._is_finding = False
        if spec is not None:
            _wrap(spec.loader, "exec_module", _exec_module)
        return spec


@functools.lru_cache(None)
def install() -> None:
    if _PACKAGE in sys.modules:
        _wrap_all()
    else:
        finder: Any = _Finder()
        sys.meta_path.insert(0, finder)
