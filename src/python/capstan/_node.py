# SPDX-License-Identifier: BSD-3-Clause
"""Memory that the ranks of a node share until one changes it.

    1. The node's first rank makes a file in memory that has no name
       (memfd_create(2)), and the others open it through /proc.
    2. Each rank writes its part of the bytes: page faults would cost twice the time,
       and too little memory would be a signal, not an error.
    3. Each rank maps all of them privately: a page that it changes becomes its own.

The memory is free when no rank has an array in it.
"""
from __future__ import annotations

import mmap
import os
from typing import Callable

import numpy
from mpi4py import MPI

from capstan import _file

_PIECE = 16 << 20  # that a rank reads before it writes it there


class Node:
    """The ranks of comm that run on this one's node. Calls are collective over comm.

    must_copy   each rank gets memory of its own, which costs the copy
    """

    def __init__(self, comm: MPI.Comm, must_copy: bool = False):
        self._comm, self._must_copy = comm, must_copy
        self._ranks = comm.Split_type(MPI.COMM_TYPE_SHARED, comm.rank)
        file = self._open()
        self._close(file)
        # Not where /proc is another machine's, or other ranks' files are hidden.
        self.can_share = comm.allreduce(self._ranks.size > 1, MPI.LOR) and \
            comm.allreduce(file >= 0, MPI.LAND)
        self.is_alone = comm.allreduce(self._ranks.size == comm.size, MPI.LAND)

    def _open(self):
        """-1: it cannot be."""
        file, name = -1, None
        try:
            if self._ranks.rank == 0:
                file = os.memfd_create("capstan")
                name = f"/proc/{os.getpid()}/fd/{file}"
        except (AttributeError, OSError):
            pass
        name = self._ranks.bcast(name)
        try:
            if name is not None and self._ranks.rank > 0:
                file = os.open(name, os.O_RDWR)
        except OSError:
            pass
        self._ranks.Barrier()  # the first must not close it before
        return file

    @staticmethod
    def _close(file):
        if file >= 0:
            os.close(file)

    def fill(self, size: int, read: Callable[[int, numpy.ndarray], None]
             ) -> numpy.ndarray:
        """Bytes that the node's ranks read together: read(offset, piece) is called on
        all ranks, as often as any of them needs it, and also after a failure."""
        # All nodes want the same window in a call, however many ranks they have.
        rank, ranks = self._ranks.rank, self._ranks.size
        window = _PIECE * self._comm.allreduce(ranks, MPI.MIN)
        file, buffer = self._open(), numpy.empty(min(size, _PIECE), numpy.uint8)
        error = None
        try:
            for begin in range(0, size, window):
                length = min(size - begin, window)
                at, end = (begin + length * (rank + i) // ranks for i in (0, 1))
                piece = buffer[:end - at]
                try:
                    read(at, piece)
                    self._write(file, at, piece)
                except Exception as caught:  # whatever it is, the others go on
                    error = error or caught
            _file.agree(self._comm, error)
            shared = _file.attempt(self._comm, self._map_all, file, size)
            return _file.attempt(self._comm, shared.copy) if self._must_copy else shared
        finally:
            self._close(file)

    @staticmethod
    def _write(file, at, piece):
        done = 0
        while done < piece.size:
            done += os.pwrite(file, piece[done:], at + done)

    @staticmethod
    def _map_all(file, size):
        return numpy.frombuffer(mmap.mmap(file, size, access=mmap.ACCESS_COPY),
                                numpy.uint8)

    def close(self) -> None:
        self._ranks.Free()
