# SPDX-License-Identifier: BSD-3-Clause
"""A file that all ranks of a group have open: by MPI-IO where the group's MPI has Capstan
(_mpi_file.py), else by each rank itself, and they pass on what they read (_ring.py).

Every call is collective. Transfers are whole, and what fails on one rank is raised on all.
"""
from __future__ import annotations

import contextlib
import errno
import os
from typing import Any, Iterable

import numpy

from capstan import _boxes, _client, _handles, _mpi, _ring
from capstan._group import Group
from capstan._lib import Error

TRIES = 100  # as in adio/file/open.c


class File:
    is_mpi = False

    def __init__(self, group: Group, path: str, is_writable: bool,
                 handle: _handles.Handle | None = None):
        """handle: each rank has the file open already."""
        self.group, self.path = group, path
        if handle is not None:
            self.handle = handle
            return
        for _ in range(TRIES):
            with contextlib.ExitStack() as undo:
                group.attempt(self._open, is_writable, undo)
                if not self._has_raced():
                    undo.pop_all()
                    return
        raise Error(-errno.ESTALE, f"{path}: replaced {TRIES} times while the ranks opened it")

    def _has_raced(self) -> bool:
        """True if a rename has come between the ranks' opens. Inodes also differ where hosts
        have files of their own."""
        if len(set(self.group.allgather(self._inode))) == 1:
            return False
        named = self.group.attempt(_handles.resolve, self.path)
        return any(self.group.allgather(named != self._inode))

    def _open(self, is_writable: bool, undo: contextlib.ExitStack) -> None:
        self.handle = _handles.Handle(self.path, is_writable)
        undo.callback(self.handle.close)
        self._inode = self.handle.inode()

    def size(self) -> int:
        return self.group.broadcast(self.group.attempt(
            lambda: self.handle.size() if self.group.rank == 0 else None))

    def sync(self) -> None:
        self.group.attempt(self.handle.sync)

    def move(self, boxes: Iterable[_boxes.Box], is_write: bool) -> None:
        """Write this rank's boxes; or read them, each byte once for all that want it."""
        if is_write or self.group.size == 1:
            self.group.attempt(self.handle.move, boxes, is_write)
        else:
            _ring.read(self.group, {self.path: boxes},
                       lambda _, own: self.handle.move(own))

    def read_all(self, offset: int, array: numpy.ndarray) -> None:
        self.move([_boxes.extent(offset, array)], False)

    def write_all(self, offset: int, array: numpy.ndarray) -> None:
        self.move([_boxes.extent(offset, array)], True)

    def read_piece(self, offset: int, piece: numpy.ndarray, is_own: bool) -> None:
        """As read_all(), but a failure may be one rank's. is_own, equal on all ranks: no
        two of them want the same bytes."""
        if is_own:
            self.handle.move([_boxes.extent(offset, piece)])
        else:
            self.read_all(offset, piece)

    def close(self) -> None:
        self.handle.close()


def takes_mpi(group: Group, path: str, info: Any) -> bool:
    if group.comm is None:
        return False
    # Hints and prefixes are for the MPI's own file systems too.
    is_mpis = not _client.is_remote(path) and bool(info or _handles.MPI_PREFIX.match(path))
    return all(group.allgather(is_mpis or _mpi.has_capstan()))


def open_file(group: Group, path: str | os.PathLike, info: Any = None,
              is_writable: bool = False) -> Any:
    """A File or an MpiFile, to be closed. One for writing is made if it is missing."""
    name = os.fsdecode(path)
    if not takes_mpi(group, name, info):
        return File(group, name, is_writable)
    from capstan._mpi_file import MpiFile

    return MpiFile(group, name, is_writable, info)


def opened(group: Group, path: str | os.PathLike, info: Any = None,
           is_writable: bool = False) -> Any:
    """The same for `with`."""
    return contextlib.closing(open_file(group, path, info, is_writable))
