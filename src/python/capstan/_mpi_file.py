# SPDX-License-Identifier: BSD-3-Clause
"""A File by MPI-IO.

move() finds out what all ranks want and plans steps, in which ranks that want the same
bytes want them together. A step is one collective call, so MPI-IO reads each byte once
and delivers it.

    1. A box becomes runs of the file; runs are cut at the edges of windows, equal
       pieces of the file.
    2. Ranks tell each other how much they want of each window.
    3. A window gets the first step in which no rank that wants it is busy with an
       earlier one. So ranks that want the same meet, and others do not wait.

Writers of contiguous boxes need not meet. If they did, each would wait for its neighbour in
the file, with which it shares a window.
"""
from __future__ import annotations

import errno
import os
from typing import Any, Iterable

import numpy
from mpi4py import MPI

from capstan import _boxes
from capstan._group import Group
from capstan._lib import Error

PIECE = 1 << 30  # bytes a call: MPI counts in int
WINDOW = 64 << 20  # bytes
WINDOWS_MAX = 4096  # then they are larger
STEP = 256 << 20  # bytes that a rank moves in a step, and one window more


def _plan(wanted):
    """The step of each window. wanted[rank, window]: bytes."""
    busy = numpy.zeros(len(wanted), "i8")  # what a rank moves before
    steps = numpy.zeros(wanted.shape[1], "i8")
    for window in numpy.flatnonzero(wanted.any(axis=0)):
        ranks = wanted[:, window] > 0
        before = busy[ranks].max()
        steps[window] = before // STEP
        busy[ranks] = before + wanted[ranks, window]
    return steps


def _plan_together(comm, runs, is_write, is_strided):
    """This rank's runs, step by step. Collective; as many steps on all ranks."""
    end = int((runs.at + runs.size).max()) if len(runs.at) else 0
    end = comm.allreduce(end, MPI.MAX)
    if end == 0:
        return []
    length = min(max(WINDOW, -(-end // WINDOWS_MAX)), 1 << 30)
    runs, window = _boxes.cut(runs, length)
    own = numpy.zeros(-(-end // length), "i8")
    numpy.add.at(own, window, runs.size)
    wanted = numpy.empty((comm.size, len(own)), "i8")
    comm.Allgather(own, wanted)
    if not is_write or comm.allreduce(is_strided, MPI.LOR):
        steps = _plan(wanted)
        last = steps.max()
    else:
        each = (wanted.cumsum(axis=1) - wanted) // STEP
        steps, last = each[comm.rank], each[wanted > 0].max()
    order = numpy.argsort(steps[window], kind="stable")
    edges = numpy.searchsorted(steps[window][order], numpy.arange(last + 2))
    return [runs.take(order[begin:end]) for begin, end in zip(edges, edges[1:])]


def _type(at, size):
    """An MPI type of those bytes, its places counted from 0."""
    is_first = numpy.append(True, at[1:] != at[:-1] + size[:-1])
    first = numpy.flatnonzero(is_first)
    sizes = numpy.add.reduceat(size, first)
    return MPI.BYTE.Create_hindexed(sizes.tolist(), at[first].tolist()).Commit()


def _move_step(file, runs, is_write, what):
    call = file.Write_all if is_write else file.Read_all
    status, wanted = MPI.Status(), int(runs.size.sum())
    if wanted == 0:
        file.Set_view(0, MPI.BYTE, MPI.BYTE)
        call([numpy.empty(0, "u1"), 0, MPI.BYTE])
        return
    place, memory = _type(runs.at - runs.at[0], runs.size), _type(runs.address, runs.size)
    try:
        file.Set_view(int(runs.at[0]), MPI.BYTE, place)
        call([MPI.BOTTOM, 1, memory], status)
    finally:
        place.Free()
        memory.Free()
    got = status.Get_elements(MPI.BYTE)
    if got != wanted:
        raise Error(-errno.EIO, f"{what}: {got} bytes of {wanted} from {runs.at[0]} on")


def _open(comm, path, mode, info):
    try:
        return MPI.File.Open(comm, path, mode, info)
    except MPI.Exception as error:
        code = errno.ENOENT if error.Get_error_class() == MPI.ERR_NO_SUCH_FILE else \
            errno.EISDIR if str(error).endswith(os.strerror(errno.EISDIR)) else errno.EIO
        # Open MPI's own text does not say which file.
        raise Error(-code, str(error) if path in str(error) else
                    f"cannot open {path}: {error}") from error


class MpiFile:
    """As _file.File."""

    is_mpi = True

    def __init__(self, group: Group, path: str, is_writable: bool, info: Any):
        self.group, self.path = group, path
        mode = MPI.MODE_RDWR | MPI.MODE_CREATE if is_writable else MPI.MODE_RDONLY
        hints = info.Dup() if info else MPI.Info.Create()
        try:
            if is_writable:
                hints.Set("capstan_unseal", "true")
                hints.Set("capstan_commit", "true")
            self._file = group.attempt(_open, group.comm, path, mode, hints)
        finally:
            hints.Free()

    def size(self) -> int:
        return self.group.attempt(self._file.Get_size)

    def sync(self) -> None:
        self.group.attempt(self._file.Sync)

    def _move_piece(self, call, offset, piece):
        status = MPI.Status()
        try:
            call(offset, [piece, piece.size, MPI.BYTE], status)
        except MPI.Exception as caught:
            raise Error(-errno.EIO, f"{self.path}: {caught}") from None
        got = status.Get_elements(MPI.BYTE)
        if got != piece.size:
            raise Error(-errno.EIO, f"{self.path}: {got} bytes of {piece.size} at {offset}")

    def _move_all(self, call, offset, array):
        """Pieces until all ranks have moved their arrays; all make as many calls."""
        flat = array.reshape(-1).view(numpy.uint8)
        error = None
        for i in range(self.group.comm.allreduce(-(-flat.size // PIECE), MPI.MAX)):
            try:
                self._move_piece(call, offset + i * PIECE, flat[i * PIECE:(i + 1) * PIECE])
            except Error as caught:
                error = error or caught
        self.group.agree(error)

    def read_all(self, offset: int, array: numpy.ndarray) -> None:
        self._move_all(self._file.Read_at_all, offset, array)

    def write_all(self, offset: int, array: numpy.ndarray) -> None:
        self._move_all(self._file.Write_at_all, offset, array)

    def read_piece(self, offset: int, piece: numpy.ndarray, is_own: bool) -> None:
        self._move_piece(self._file.Read_at if is_own else self._file.Read_at_all, offset,
                         piece)

    def move(self, boxes: Iterable[_boxes.Box], is_write: bool) -> None:
        boxes = list(boxes)
        runs = self.group.attempt(_boxes.collect, boxes)
        for step in _plan_together(self.group.comm, runs, is_write, len(runs.at) > len(boxes)):
            self.group.attempt(_move_step, self._file, step, is_write, self.path)
        self.group.attempt(self._file.Set_view, 0, MPI.BYTE, MPI.BYTE)

    def close(self) -> None:
        self._file.Close()
