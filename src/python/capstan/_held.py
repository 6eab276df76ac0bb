# SPDX-License-Identifier: BSD-3-Clause
"""One version of a checkpoint, whose files a rank keeps open from its metadata to its data."""
from __future__ import annotations

import contextlib
import errno
import weakref
from typing import Any, Iterator

from capstan import _file, _handles
from capstan._group import Group
from capstan._lib import Error


class Held:
    """The files stay open until `stack` is closed, or this object is dropped."""

    def __init__(self, path: str):
        self.path, self.stack = path, contextlib.ExitStack()
        self.handles: dict[str, _handles.Handle] = {}
        self.inodes: dict[str, int] = {}  # empty if only an MPI reaches the path
        weakref.finalize(self, self.stack.close).atexit = False
        with contextlib.suppress(Error):  # the open reports it
            if (inode := _handles.resolve(path)) is not None:
                self.inodes[path] = inode

    def add(self, file: Any) -> None:
        """Enter a file that is on `stack`."""
        if not file.is_mpi:
            self.handles[file.path] = file.handle
            self.inodes[file.path] = file.handle.inode()

    def open(self, path: str) -> None:
        """Hold a file if this rank can open it. It may have no need for it."""
        with contextlib.suppress(Error):
            self.add(self.stack.enter_context(_file.opened(Group(), path)))

    def is_current(self, *paths: str) -> bool:
        """True if these names, or else all, still lead to this version."""
        return all(_handles.resolve(path) == self.inodes[path] for path in paths or self.inodes)

    def stale(self) -> Error:
        return Error(-errno.ESTALE, f"{self.path}: it was replaced or removed while it was "
                                    "loaded: load again")

    def check(self) -> None:
        if not self.is_current():
            raise self.stale()

    @contextlib.contextmanager
    def shared(self, group: Group, path: str, info: Any) -> Iterator[Any]:
        """A held file for collective reads. MPI-IO opens only names, so it reads unless the name
        has changed."""
        is_held = all(group.allgather(path in self.handles))
        if not is_held or _file.takes_mpi(group, path, info):
            try:
                file = _file.open_file(group, path, info)
            except Error as error:
                if not is_held or error.code != -errno.ENOENT:
                    raise
            else:
                with contextlib.closing(file):
                    if not is_held or all(group.allgather(group.attempt(self.is_current, path))):
                        yield file
                        return
        yield _file.File(group, path, False, self.handles[path])
