# SPDX-License-Identifier: BSD-3-Clause
"""Tensors of a file into new memory, once a node: whole ones, of which neighbours are read
together, and parts."""
from __future__ import annotations

import math
from typing import Any, Iterable, Iterator, NamedTuple

import numpy

from capstan import _boxes
from capstan._node import Node

RUN = 256 << 20  # bytes that a rank reads at a time, unless one tensor has more
RUN_SHARED = 1 << 30  # the same of a node
GAP = 4096  # that is read with what is around it
COPIED_PART = 32  # small tensors are copied out of a common buffer, up to this part of it


class Region(NamedTuple):
    """Bytes of a tensor in the file."""
    begin: int
    end: int
    name: str


def _runs(regions, size):
    """Neighbours, in lists."""
    run: list[Region] = []
    for region in sorted(regions):
        if run and (not run[-1].end <= region.begin <= run[-1].end + GAP or
                    region.end - run[0].begin > size):
            yield run
            run = []
        run.append(region)
    if run:
        yield run


def _read_run(file, begin, size, node):
    if node is None or size == 0:
        buffer = file.group.attempt(numpy.empty, size, numpy.uint8)
        file.read_all(begin, buffer)
        return buffer
    return node.fill(size, lambda offset, piece: file.read_piece(
        begin + offset, piece, node.is_alone))


def _detach_small(views: list[numpy.ndarray]) -> list[numpy.ndarray]:
    """Copy the smallest views of a buffer. Optimizers keep a loaded `step`, and drop the rest."""
    found, room = list(views), sum(view.size for view in views) // COPIED_PART
    for i in sorted(range(len(views)), key=lambda i: views[i].size):
        room -= views[i].size
        if room < 0:
            break
        found[i] = views[i].copy()
    return found


def _read_apart(file: Any, run: list[Region]) -> list[numpy.ndarray]:
    rooms = file.group.attempt(lambda: [numpy.empty(region.end - region.begin, numpy.uint8)
                                        for region in run])
    file.move([_boxes.whole(region.begin, room) for region, room in zip(run, rooms)], False)
    return rooms


def _read_together(file: Any, run: list[Region], node: Node | None) -> list[numpy.ndarray]:
    begin = run[0].begin
    buffer = _read_run(file, begin, run[-1].end - begin, node)
    return _detach_small([buffer[region.begin - begin:region.end - begin] for region in run])


def read(file: Any, regions: Iterable[Region], node: Node | None
         ) -> Iterator[tuple[list[str], list[numpy.ndarray]]]:
    """The names and the bytes of some tensors after the other, in the file's order; in
    memory that the ranks of a node share, if it is given. Collective; the same regions
    on all ranks. With several ranks, a large tensor keeps the memory of its whole run."""
    for run in _runs(regions, RUN if node is None else RUN_SHARED):
        yield [region.name for region in run], \
            _read_apart(file, run) if file.group.size == 1 else _read_together(file, run, node)


class Part(NamedTuple):
    """A box without memory."""
    offset: int
    itemsize: int
    shape: tuple[int, ...]
    start: tuple[int, ...]
    lengths: tuple[int, ...]


def read_parts(file: Any, parts: Iterable[Part], may_share: bool = True
               ) -> dict[Part, numpy.ndarray]:
    """The bytes of this rank's parts. Collective. Without MPI-IO the ranks of a node share
    the memory of equal ones."""
    def fill(rooms: dict[Part, numpy.ndarray]) -> None:
        file.move([_boxes.Box(*part, room.ctypes.data) for part, room in rooms.items()], False)

    sizes = {part: part.itemsize * math.prod(part.lengths) for part in parts}
    node = Node.find(file.group) if may_share and not file.is_mpi else None
    if node is not None:
        found = node.fill_parts(sizes, fill)
        shared = [part for part, data in found.items() if not data.flags.owndata]
        return found | dict(zip(shared, _detach_small([found[part] for part in shared])))
    found = file.group.attempt(lambda: {part: numpy.empty(size, numpy.uint8)
                                        for part, size in sizes.items()})
    fill(found)
    return found


def as_array(data: numpy.ndarray, dtype: numpy.dtype, shape: Iterable[int]
             ) -> numpy.ndarray:
    """A tensor's bytes as what they are; a copy where they lie crooked."""
    if data.ctypes.data % dtype.itemsize != 0:
        data = data.copy()
    return data.view(dtype).reshape(tuple(shape))
