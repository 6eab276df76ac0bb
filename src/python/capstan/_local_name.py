# SPDX-License-Identifier: BSD-3-Clause
"""No local directory gets the name "capstan:".

fsspec, and with it Lightning and PyTorch's own writer, takes "capstan:/run" for a relative
path; so does all that knows only local files, however it is spelled. Checkpoints would go
to the disk of one node, without a word. So guard() wraps os.mkdir(), which os.makedirs() and
pathlib call too. An audit hook would need no wrapping, but halves the speed of deepcopy().
"""
from __future__ import annotations

import functools
import os
from typing import Any


def _check(path: str) -> None:
    _, found, rest = f"/{path}/".partition("/capstan:/")
    if found:  # no OSError: os.makedirs() and others pass over some of those
        raise ValueError(
            f"{path}: this would be a local directory, not the cluster's. "
            f"Give capstan:///{rest.strip('/') or 'PATH'} as a string to what uses fsspec, a path "
            "below `capstan mount' to others, and capstan.torch.StorageWriter to "
            "torch.distributed.checkpoint")


def guard() -> None:
    original = os.mkdir

    @functools.wraps(original)
    def mkdir(path: Any, *arguments: Any, **options: Any) -> None:
        _check(os.fsdecode(path))
        original(path, *arguments, **options)

    mkdir.__module__ = "os"  # where pickle finds it
    if original in os.supports_dir_fd:
        os.supports_dir_fd.add(mkdir)
    os.mkdir = mkdir
