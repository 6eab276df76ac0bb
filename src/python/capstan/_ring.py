# SPDX-License-Identifier: BSD-3-Clause
"""Cooperative reads without MPI-IO: a byte leaves the storage once, and enters and leaves
each node that wants it at most once.

    1. Ranks tell each other which boxes they want. The edges of all boxes of a tensor cut
       it into cells, each of which one set of ranks wants whole.
    2. The cells of a set are cut into chunks. Its nodes take turns to read a chunk, which
       then travels along the ring of the set's ranks, node by node.
    3. A rank handles a chunk one step after the rank before it. In a step it passes on what
       has come. Receives are posted, and a thread reads, _AHEAD steps early, so reading
       and passing on overlap. If round trips to the storage hold the thread up, it reads
       all steps that wait in one call.

A rank waits only for what another does in an earlier step, so there is no deadlock. Sender
and receiver order their chunks alike, so messages need no tags.

Possible failures: after a read has failed, chunks travel on unread, and all ranks raise
its error at the end.
"""
from __future__ import annotations

import collections
import concurrent.futures
import itertools
import math
from typing import Any, Callable, Iterable, Iterator, Mapping, NamedTuple

import numpy

from capstan import _boxes
from capstan._group import Group

CHUNK_MIN, CHUNK_MAX = 64 << 10, 2 << 20
_TURNS = 32  # of each node, if chunks are not too small then: the ring is soon full
_OWN = 32 << 20  # a chunk that no other rank wants
_AHEAD = 4  # steps

# Coordinates count bytes along the last dimension.
_Span = tuple[tuple[int, int], ...]  # begin and end along each dimension


class _Tensor(NamedTuple):
    file: str
    offset: int
    shape: tuple[int, ...]


class _Chunk(NamedTuple):
    step: int
    order: tuple[tuple[int, ...], int]  # the set of ranks, and its number there
    source: int | None  # None: this rank reads it
    target: int | None  # None: it ends here
    tensor: _Tensor
    span: _Span


def _lengths(span: _Span) -> list[int]:
    return [end - begin for begin, end in span]


def _is_within(inner: _Span, outer: _Span) -> bool:
    return all(a <= begin and end <= b for (begin, end), (a, b) in zip(inner, outer))


def _wants(files: Mapping[str, Iterable[_boxes.Box]]
           ) -> dict[_Tensor, list[tuple[_Span, numpy.ndarray]]]:
    """This rank's boxes of each tensor, and their memory."""
    found = collections.defaultdict(list)
    for file, boxes in files.items():
        for box in boxes:
            if 0 in box.lengths:
                continue
            shape, start, lengths = (
                (*map(int, numbers[:-1]), int(numbers[-1]) * box.itemsize)
                for numbers in (box.shape or [1], box.start or [0], box.lengths or [1]))
            span = tuple((begin, begin + n) for begin, n in zip(start, lengths))
            found[_Tensor(file, box.offset, shape)].append(
                (span, _boxes.memory(box.address, math.prod(lengths)).reshape(lengths)))
    return found


def _cells(own: Iterable[_Span], wanted: dict[_Span, list[int]]
           ) -> Iterator[tuple[_Span, tuple[int, ...]]]:
    """The cells of a tensor that this rank wants, each with all ranks that do."""
    spans, ranks = numpy.array(list(wanted)), list(wanted.values())
    edges = [numpy.unique(spans[:, i]) for i in range(spans.shape[1])]
    cells: set[_Span] = set()
    for span in own:
        inside = (along[(begin <= along) & (along <= end)].tolist()
                  for along, (begin, end) in zip(edges, span))
        cells.update(itertools.product(*(zip(along, along[1:]) for along in inside)))
    for cell in cells:
        corner = [begin for begin, _ in cell]
        has_it = ((spans[:, :, 0] <= corner) & (spans[:, :, 1] > corner)).all(axis=1)
        yield cell, tuple(sorted({rank for i in numpy.flatnonzero(has_it)
                                  for rank in ranks[i]}))


def _sets(group: Group, own: dict[_Tensor, list[_Span]]
          ) -> dict[tuple[int, ...], list[tuple[_Tensor, _Span]]]:
    """The cells of each set that this rank is in. Collective."""
    wanted: dict[_Tensor, dict[_Span, list[int]]] = {tensor: {} for tensor in own}
    for ranks, tensors in group.allgather_distinct(own):
        for tensor in tensors.keys() & wanted.keys():
            for span in tensors[tensor]:
                wanted[tensor].setdefault(span, []).extend(ranks)
    sets = collections.defaultdict(list)
    for tensor, spans in own.items():
        for cell, members in _cells(spans, wanted[tensor]):
            sets[members].append((tensor, cell))
    return sets


def _split(span: _Span, size: int) -> Iterator[_Span]:
    """Pieces of at most so many bytes, in the file's order."""
    (begin, end), row = span[0], math.prod(_lengths(span[1:]))
    rows = max(size // row, 1)
    for at in range(begin, end, rows):
        for rest in _split(span[1:], size) if row > size else [span[1:]]:
            yield ((at, min(at + rows, end)), *rest)


def _chunks(rank: int, node_of: list[int], ranks: tuple[int, ...],
            cells: list[tuple[_Tensor, _Span]]) -> Iterator[_Chunk]:
    """What this rank does with the chunks of a set."""
    nodes = [list(node) for _, node in itertools.groupby(
        sorted(ranks, key=node_of.__getitem__), node_of.__getitem__)]
    before = [0, *itertools.accumulate(map(len, nodes))]
    here = next(i for i, node in enumerate(nodes) if rank in node)
    total = sum(math.prod(_lengths(span)) for _, span in cells)
    size = _OWN if len(ranks) == 1 else \
        min(max(total // (len(nodes) * _TURNS), CHUNK_MIN), CHUNK_MAX)

    def member(node: int, nth: int) -> int:  # a node's ranks take turns to be its first
        own = nodes[node % len(nodes)]
        return own[(lap + nth % len(own)) % len(own)]

    done = 0
    for tensor, cell in sorted(cells):
        for span in _split(cell, size):
            lap, reader = divmod(done // size, len(nodes))
            nth = (nodes[here].index(rank) - lap) % len(nodes[here])
            hops = (before[here] - before[reader]) % len(ranks) + nth
            source = member(here, nth - 1) if nth > 0 else member(here - 1, -1)
            target = member(here, nth + 1) if nth + 1 < len(nodes[here]) else \
                member(here + 1, 0)
            yield _Chunk(lap + hops, (ranks, done), source if hops > 0 else None,
                         target if hops + 1 < len(ranks) else None, tensor, span)
            done += math.prod(_lengths(span))


class _Transfer:
    """The chunks of one rank under way."""

    def __init__(self, group: Group, wants: dict[_Tensor, list[tuple[_Span, numpy.ndarray]]],
                 read_boxes: Callable[[str, list[_boxes.Box]], None]):
        self._group, self._wants, self._read_boxes = group, wants, read_boxes
        self._reader = concurrent.futures.ThreadPoolExecutor(1, "capstan-ring")
        self._unread: collections.deque = collections.deque()  # own chunks, by step
        self._started: collections.deque = collections.deque()
        self._sent: collections.deque = collections.deque()
        self.error: Exception | None = None

    def _memory(self, chunk: _Chunk) -> tuple[numpy.ndarray, list[numpy.ndarray]]:
        """Where it arrives, without gaps, and where it is copied to then."""
        views = [memory[tuple(slice(begin - first, end - first) for (begin, end), (first, _)
                              in zip(chunk.span, span))]
                 for span, memory in self._wants[chunk.tensor] if _is_within(chunk.span, span)]
        if views[0].flags.c_contiguous:
            return views[0], views[1:]
        return numpy.empty(views[0].shape, numpy.uint8), views

    def _read(self, step: list[tuple[_Chunk, numpy.ndarray]]) -> None:
        if not self._unread or self._unread[0] is not step:
            return  # it was read with an earlier one
        own = [pair for _ in range(len(self._unread)) for pair in self._unread.popleft()]
        try:
            for file, some in itertools.groupby(own, lambda pair: pair[0].tensor.file):
                if self.error is None:
                    self._read_boxes(file, [_boxes.Box(
                        chunk.tensor.offset, 1, chunk.tensor.shape,
                        [begin for begin, _ in chunk.span], data.shape, data.ctypes.data)
                        for chunk, data in some])
        except Exception as error:  # whatever it is, the others wait for these chunks
            self.error = error

    def _start(self, chunks: list[_Chunk]) -> None:
        """Those of one step."""
        places = [(chunk, *self._memory(chunk)) for chunk in chunks]
        own = [(chunk, data) for chunk, data, _ in places if chunk.source is None]
        reading: Any = None
        if own:
            self._unread.append(own)
            reading = self._reader.submit(self._read, own)
        for chunk, data, copies in places:
            self._started.append((chunk, data, copies, reading.result if chunk.source is None
                                  else self._group.receive(data.reshape(-1), chunk.source)))

    def _finish(self, step: float) -> None:
        """Pass on all that belongs to earlier steps."""
        while self._started and self._started[0][0].step < step:
            chunk, data, copies, wait = self._started.popleft()
            while self._sent and self._sent[0][0] < chunk.step - _AHEAD:
                self._sent.popleft()[2]()
            wait()
            if chunk.target is not None:
                self._sent.append((chunk.step, data,
                                   self._group.send(data.reshape(-1), chunk.target)))
            for view in copies:
                view[...] = data

    def run(self, chunks: list[_Chunk]) -> None:
        with self._reader:
            for step, some in itertools.groupby(chunks, lambda chunk: chunk.step):
                self._finish(step - _AHEAD)
                self._start(list(some))
            self._finish(math.inf)
        for _, _, wait in self._sent:
            wait()


def read(group: Group, files: Mapping[str, Iterable[_boxes.Box]],
         read_boxes: Callable[[str, list[_boxes.Box]], None]) -> None:
    """Fill this rank's boxes of each file; read_boxes(file, boxes) reads from the storage.
    Collective; what fails on one rank is raised on all."""
    nodes, wants = group.nodes(), _wants(files)
    sets = _sets(group, {tensor: [span for span, _ in own] for tensor, own in wants.items()})
    chunks = [chunk for ranks, cells in sets.items()
              for chunk in _chunks(group.rank, nodes, ranks, cells)]
    transfer = _Transfer(group, wants, read_boxes)
    transfer.run(sorted(chunks, key=lambda chunk: chunk[:2]))
    group.agree(transfer.error)
