# SPDX-License-Identifier: BSD-3-Clause
"""checkpoint_id="capstan:/x" for torch.distributed.checkpoint.

PyTorch takes an id without "://" for a local directory, and would save to ./capstan:/x.
It has no registry of storages, so install() wraps the function that chooses one, when
PyTorch imports it: such an id gets StorageWriter or StorageReader. "capstan:///x" stays
fsspec's. Where PyTorch has the feature but not the name that is wrapped, that is a warning.
"""
from __future__ import annotations

import functools
import importlib
import importlib.util
import inspect
import os
import sys
from typing import Any

from capstan import _frameworks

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


def _wrap(owner: Any, name: str, wrapper: Any) -> bool:
    original = getattr(owner, name, None)
    if original is not None:
        setattr(owner, name, functools.wraps(original)(
            lambda *arguments, **options: wrapper(original, *arguments, **options)))
    return original is not None


def _takes(call: str, parameter: str) -> bool:
    """Older versions of PyTorch lack calls and parameters."""
    found = getattr(sys.modules[_PACKAGE], call, None)
    return found is not None and parameter in inspect.signature(found).parameters


def _wrap_all() -> None:
    executor = getattr(sys.modules.get(f"{_PACKAGE}._async_process_executor"),
                       "_ProcessBasedAsyncCheckpointExecutor", None)
    for owner, name, wrapper, call, parameter in (
            (sys.modules.get(f"{_PACKAGE}.state_dict_saver"), "_storage_setup", _choose,
             "save", "checkpoint_id"),
            (sys.modules.get(f"{_PACKAGE}.state_dict_loader"), "_storage_setup", _choose,
             "load", "checkpoint_id"),
            (executor, "execute_save", _execute_save, "async_save", "async_checkpointer_type")):
        if not _wrap(owner, name, wrapper) and _takes(call, parameter):
            _frameworks.warn_missing(_PACKAGE, name, (
                f'{call}() takes checkpoint_id="capstan:/PATH" for a local directory: give it '
                "capstan.torch.StorageWriter or StorageReader"))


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
