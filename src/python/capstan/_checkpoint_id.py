# SPDX-License-Identifier: BSD-3-Clause
"""checkpoint_id="capstan:///x" for torch.distributed.checkpoint.

PyTorch would save "capstan:/x" to a local directory, and "capstan:///x" by fsspec in its own
format, where a failed save destroys the last checkpoint. It has no registry of storages, so
install() wraps the function that chooses one, when PyTorch imports it: both spellings get
StorageWriter or StorageReader.

Where PyTorch has the feature but that function is missing or has other parameters, it is left
alone, with a warning.
"""
from __future__ import annotations

import functools
import importlib
import inspect
import os
import sys
import warnings
from typing import Any

from capstan import _hooks

_PACKAGE = "torch.distributed.checkpoint"


def _storage(given: Any, checkpoint_id: Any, is_reader: bool) -> Any:
    name = os.fsdecode(checkpoint_id or "")
    if given is not None or not name.startswith("capstan:"):
        return given
    ours = importlib.import_module("capstan.distributed")
    return (ours.StorageReader if is_reader else ours.StorageWriter)._for_id(name)


def _takes(owner: Any, name: str, *parameters: str) -> bool:
    found = getattr(owner, name, None)
    return found is not None and inspect.signature(found).parameters.keys() >= set(parameters)


def _wrap(original: Any, storage: str, is_reader: bool) -> Any:
    """Fill in the parameter that `storage` names, and pass all others on as they are."""
    signature = inspect.signature(original)

    @functools.wraps(original)
    def wrapper(*arguments: Any, **options: Any) -> Any:
        call = signature.bind(*arguments, **options)
        call.arguments[storage] = _storage(call.arguments.get(storage),
                                           call.arguments.get("checkpoint_id"), is_reader)
        return original(*call.args, **call.kwargs)

    return wrapper


def _wrap_all() -> None:
    saver, loader, process = (sys.modules.get(f"{_PACKAGE}.{name}") for name in (
        "state_dict_saver", "state_dict_loader", "_async_process_executor"))
    # The process that saves in the background may not import this package by itself.
    executor = getattr(process, "_ProcessBasedAsyncCheckpointExecutor", None)
    for owner, name, storage, call, feature in (
            (saver, "_storage_setup", "storage", "save", "checkpoint_id"),
            (loader, "_storage_setup", "storage", "load", "checkpoint_id"),
            (executor, "execute_save", "storage_writer", "async_save", "async_checkpointer_type")):
        if _takes(owner, name, storage, "checkpoint_id"):
            setattr(owner, name, _wrap(getattr(owner, name), storage, call == "load"))
        elif _takes(sys.modules[_PACKAGE], call, feature):  # older versions lack the feature
            warnings.warn(_hooks.missing(_PACKAGE, f"{name}({storage}, checkpoint_id)", (
                f"{call}() does not choose Capstan's format by checkpoint_id=: give it "
                "capstan.torch.StorageWriter or StorageReader")), RuntimeWarning)


@functools.lru_cache(None)
def install() -> None:
    if "checkpoint_id" in _hooks.ENABLED:
        _hooks.after_import(_PACKAGE, _wrap_all)
