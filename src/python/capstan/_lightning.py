# SPDX-License-Identifier: BSD-3-Clause
"""The rules of a local directory for Lightning's checkpoints on capstan:/// paths.

On any path that is not local, ModelCheckpoint deletes the checkpoint that the run has resumed
from, even in another run's directory. It also looks for ckpt_path="last" by names that have lost
their protocol, finds none, and starts anew. No public hook reaches either decision, so install()
wraps the two methods that make them. Other paths are left alone.
"""
from __future__ import annotations

import functools
import os
import posixpath
import sys
from typing import Any

from capstan import _client, _hooks

_MODULES = [f"{package}.callbacks.model_checkpoint"
            for package in ("lightning.pytorch", "pytorch_lightning")]
_DIRECTORY = "_ModelCheckpoint__resolve_ckpt_dir"


def _in_cluster(path: Any) -> str | None:
    text = os.fsdecode(path or "")
    return posixpath.normpath(_client.strip(text)) if text.startswith("capstan://") else None


def _should_remove(original: Any, saver: Any, trainer: Any, previous: str, current: str) -> bool:
    path, directory = _in_cluster(previous), _in_cluster(saver.dirpath)
    if path is None:
        return original(saver, trainer, previous, current)
    return directory is not None and path.startswith(directory.rstrip("/") + "/") and \
        path not in (_in_cluster(current), _in_cluster(trainer.ckpt_path))


def _find_last(original: Any, saver: Any, trainer: Any) -> set[str]:
    if _in_cluster(getattr(saver, _DIRECTORY)(trainer)) is None:
        return original(saver, trainer)
    # Without a dirpath, the saver has the local file system until its setup().
    saver._fs = sys.modules["capstan.fsspec"].FileSystem()
    return {saver._fs.unstrip_protocol(path) for path in original(saver, trainer)}


def _refuse(text: str, original: Any, saver: Any, *arguments: Any, **options: Any) -> None:
    original(saver, *arguments, **options)  # it finds the directory
    if _in_cluster(saver.dirpath) is not None:
        raise RuntimeError(text)


def _wrap(module: str) -> None:
    kind = sys.modules[module].ModelCheckpoint
    for name, ours, needed, consequence in (
            ("_should_remove_checkpoint", _should_remove, (),
             "it may delete the checkpoint that a run resumes from"),
            ("_find_last_checkpoints", _find_last, (_DIRECTORY,),
             'ckpt_path="last" may start anew')):
        if missing := [each for each in (name, *needed) if not hasattr(kind, each)]:
            text = _hooks.missing(module, f"ModelCheckpoint.{missing[0]}()",
                                  f"on Capstan's paths {consequence}: save to a mount")
            kind.setup = _method(functools.partial(_refuse, text), kind.setup)
        else:
            setattr(kind, name, _method(ours, getattr(kind, name)))


def _method(ours: Any, original: Any) -> Any:
    @functools.wraps(original)
    def method(*arguments: Any, **options: Any) -> Any:
        return ours(original, *arguments, **options)

    return method


@functools.lru_cache(None)
def install() -> None:
    if "lightning" in _hooks.ENABLED:
        for module in _MODULES:
            _hooks.after_import(module, functools.partial(_wrap, module))
