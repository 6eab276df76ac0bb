# SPDX-License-Identifier: BSD-3-Clause
"""Memory that the ranks of a node share until one changes it.

    1. The node's first rank makes a file in memory that has no name
       (memfd_create(2)), and the others open it through /proc.
    2. Each rank writes its part of the bytes: page faults would cost twice the time,
       and too little memory would be a signal, not an error.
    3. Each rank maps all of them privately: a page that it changes becomes its own.

The memory is free when no rank has an array in it.

So one array can keep up to 1 GiB. A copy for each rank would take longer than the read.
"""
from __future__ import annotations

import collections
import contextlib
import ctypes
import mmap
import os
from typing import Any, Callable, Iterator

import numpy

from capstan._group import Group

_PIECE = 16 << 20  # that a rank reads before it writes it there
_MFD_CLOEXEC = 1


def _map(file: int, size: int, access: int) -> numpy.ndarray:
    if size == 0:
        return numpy.empty(0, numpy.uint8)
    return numpy.frombuffer(mmap.mmap(file, size, access=access), numpy.uint8)


class Node:
    """The ranks of a group that run on this one's node. Calls are collective over the
    group.

    must_copy   each rank gets memory of its own, which costs the copy
    """

    def __init__(self, group: Group, must_copy: bool):
        self._group, self._must_copy = group, must_copy
        nodes = group.nodes()
        self._ranks = [i for i, node in enumerate(nodes) if node == nodes[group.rank]]
        self._fewest = min(collections.Counter(nodes).values())
        self.is_alone = len(self._ranks) == group.size

    @classmethod
    def find(cls, group: Group, must_copy: bool = False) -> Node | None:
        """None: ranks have nothing to share, or cannot: /proc is another machine's, or
        other ranks' files are hidden."""
        if group.size == 1 or len(set(group.nodes())) == group.size:
            return None
        node = cls(group, must_copy)
        with node._open() as file:
            return node if all(group.allgather(file >= 0)) else None

    @contextlib.contextmanager
    def _open(self) -> Iterator[int]:
        """-1: it cannot be."""
        file, name, is_first = -1, None, self._group.rank == self._ranks[0]
        try:
            with contextlib.suppress(AttributeError):
                if is_first:
                    # conda's Python has no os.memfd_create().
                    file = ctypes.CDLL(None).memfd_create(b"capstan", _MFD_CLOEXEC)
                    name = f"/proc/{os.getpid()}/fd/{file}"
            name = self._group.allgather(name)[self._ranks[0]]
            with contextlib.suppress(OSError):
                if name is not None and not is_first and "memfd:capstan" in os.readlink(name):
                    file = os.open(name, os.O_RDWR)
            self._group.barrier()  # the first must not close it before
            yield file
        finally:
            if file >= 0:
                os.close(file)

    def fill(self, size: int, read: Callable[[int, numpy.ndarray], None]
             ) -> numpy.ndarray:
        """Bytes that the node's ranks read together: read(offset, piece) is called on
        all ranks, as often as any of them needs it, and also after a failure."""
        # All nodes want the same window in a call, however many ranks they have.
        rank, ranks = self._ranks.index(self._group.rank), len(self._ranks)
        window = _PIECE * self._fewest
        buffer, error = numpy.empty(min(size, _PIECE), numpy.uint8), None
        with self._open() as file:
            for begin in range(0, size, window):
                length = min(size - begin, window)
                at, end = (begin + length * (rank + i) // ranks for i in (0, 1))
                piece = buffer[:end - at]
                try:
                    read(at, piece)
                    self._write(file, at, piece)
                except Exception as caught:  # whatever it is, the others go on
                    error = error or caught
            self._group.agree(error)
            shared = self._group.attempt(_map, file, size, mmap.ACCESS_COPY)
        return self._group.attempt(shared.copy) if self._must_copy else shared

    @staticmethod
    def _write(file, at, piece):
        done = 0
        while done < piece.size:
            done += os.pwrite(file, piece[done:], at + done)

    def _lay_out(self, sizes: dict[Any, int]) -> tuple[dict[Any, tuple[int, int]], int]:
        """Offset and reader of each part that several of the node's ranks want, and the
        end of the last."""
        wanted: dict[Any, list[int]] = collections.defaultdict(list)
        for ranks, parts in self._group.allgather_distinct(sizes):
            for part in parts.items():
                wanted[part] += set(ranks).intersection(self._ranks)
        places: dict[Any, tuple[int, int]] = {}
        end = 0
        for (key, size), ranks in sorted(wanted.items()):
            if len(ranks) > 1 and size > 0:
                places[key] = end, sorted(ranks)[len(places) % len(ranks)]
                end += -(-size // 64) * 64
        return places, end

    def fill_parts(self, sizes: dict[Any, int],
                   read: Callable[[dict[Any, numpy.ndarray]], None]
                   ) -> dict[Any, numpy.ndarray]:
        """The bytes of this rank's parts, {key: size}. Those that several ranks of the node
        want are shared, and one of them reads. read({key: room}) is called once."""
        places, end = self._lay_out(sizes)

        def views(whole: numpy.ndarray, keys: Any) -> dict[Any, numpy.ndarray]:
            return {key: whole[places[key][0]:][:sizes[key]] for key in keys}

        def make_room() -> dict[Any, numpy.ndarray]:
            own = [key for key, (_, reader) in places.items() if reader == self._group.rank]
            os.ftruncate(file, end)
            for key in own:
                os.posix_fallocate(file, places[key][0], sizes[key])
            return {key: numpy.empty(size, numpy.uint8) for key, size in sizes.items()
                    if key not in places} | views(_map(file, end, mmap.ACCESS_WRITE), own)

        with self._open() as file:
            found = self._group.attempt(make_room)
            read(found)
            shared = self._group.attempt(_map, file, end, mmap.ACCESS_COPY)
        return found | views(shared, sizes.keys() & places.keys())
