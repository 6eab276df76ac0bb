# SPDX-License-Identifier: BSD-3-Clause
"""No local directory gets the name "capstan:".

fsspec, and with it Lightning and PyTorch's own writer, takes "capstan:/run" for a relative
path; so does all that knows only local files, however it is spelled. Checkpoints would go
to the disk of one node, without a word. An audit hook (PEP 578) refuses the directory.
"""
from __future__ import annotations

import os
import sys
from typing import Any


def _check(event: str, arguments: tuple[Any, ...]) -> None:
    if event != "os.mkdir":
        return
    _, found, rest = f"/{os.fsdecode(arguments[0])}/".partition("/capstan:/")
    if found:  # no OSError: os.makedirs() and others pass over some of those
        raise ValueError(
            f"{os.fsdecode(arguments[0])}: this would be a local directory, not the cluster's. "
            f"Give capstan:///{rest.strip('/') or 'PATH'} as a string to what uses fsspec, a path "
            "below `capstan mount' to others, and capstan.torch.StorageWriter to "
            "torch.distributed.checkpoint")


def guard() -> None:
    sys.addaudithook(_check)
