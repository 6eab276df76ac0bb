# SPDX-License-Identifier: BSD-3-Clause
"""A small dictionary that a rank shares with the workers of its DataLoaders.

It lies in a file without a name, which workers inherit or are handed. Ranks that
multiprocessing starts get the same file, so it holds a dictionary for each rank, by
process id. A new rank begins with a copy of its parent's.
"""
from __future__ import annotations

import contextlib
import fcntl
import json
import multiprocessing.context
import multiprocessing.reduction
import os
import tempfile
import weakref
from typing import Any, Iterator

import torch.utils.data


def rank_pid() -> int:
    """This process, or the rank whose DataLoader's worker it is."""
    parent = multiprocessing.parent_process()
    if parent is None or torch.utils.data.get_worker_info() is None:
        return os.getpid()
    return parent.pid or 0


class SharedState:
    def __init__(self, state: dict[str, Any], handed: Any = None):
        self._initial = state
        if handed is not None:
            self._fd, self._maker = handed[0].detach(), handed[1]
        else:
            with tempfile.TemporaryFile() as file:
                self._fd, self._maker = os.dup(file.fileno()), str(rank_pid())
        weakref.finalize(self, os.close, self._fd).atexit = False  # type: ignore

    def __reduce__(self) -> Any:
        with self.locked() as state:
            pass
        if multiprocessing.context.get_spawning_popen() is None:  # a copy is for itself
            return SharedState, (state,)
        return SharedState, (state, (multiprocessing.reduction.DupFd(self._fd),
                                     str(rank_pid())))

    @contextlib.contextmanager
    def locked(self) -> Iterator[dict[str, Any]]:
        """The dictionary; what is changed in it is stored. Values are JSON's."""
        fcntl.lockf(self._fd, fcntl.LOCK_EX)
        try:
            old = os.pread(self._fd, os.fstat(self._fd).st_size, 0)
            states, own = json.loads(old or b"{}"), str(rank_pid())
            yield states.setdefault(own, dict(states.get(self._maker, self._initial)))
            os.pwrite(self._fd, json.dumps(states).encode().ljust(len(old)), 0)
        finally:
            fcntl.lockf(self._fd, fcntl.LOCK_UN)
