# SPDX-License-Identifier: BSD-3-Clause
"""Boxes, parts of tensors that lie in a file with their rows in order, and the runs of
bytes that they are made of."""
from __future__ import annotations

import types
from typing import Iterable, NamedTuple, Sequence

import numpy


class Box(NamedTuple):
    """A part of a tensor, and the memory that has it without gaps."""
    offset: int  # of the tensor in the file
    itemsize: int
    shape: Sequence[int]  # of the tensor
    start: Sequence[int]
    lengths: Sequence[int]
    address: int


def whole(offset: int, array: numpy.ndarray) -> Box:
    """All of a tensor, which is this contiguous array."""
    return Box(offset, array.itemsize, array.shape, [0] * array.ndim, array.shape,
               array.ctypes.data)


def extent(offset: int, array: numpy.ndarray) -> Box:
    """Bytes of the file from there on, as many as this contiguous array has."""
    return Box(0, 1, (1 << 62,), (offset,), (array.nbytes,), array.ctypes.data)


def memory(address: int, size: int) -> numpy.ndarray:
    """The bytes there; their owner must outlive the array."""
    return numpy.asarray(types.SimpleNamespace(__array_interface__={
        "data": (address, False), "shape": (size,), "typestr": "|u1", "version": 3}))


class Runs(NamedTuple):
    """Of the file, and of memory; arrays of the same length."""
    at: numpy.ndarray
    size: numpy.ndarray
    address: numpy.ndarray

    def take(self, which) -> Runs:
        return Runs(*(array[which] for array in self))


def _runs_of(box):
    """One for each row that is not next to the one before."""
    size, outer = box.itemsize, len(box.shape)
    while outer > 0:
        outer -= 1
        size *= box.lengths[outer]
        if box.lengths[outer] != box.shape[outer]:
            break
    at, stride = numpy.array([box.offset]), box.itemsize
    for i in reversed(range(len(box.shape))):
        at = at + box.start[i] * stride
        if i < outer:
            steps = numpy.arange(box.lengths[i]) * stride
            at = (steps[:, None] + at).reshape(-1)
        stride *= box.shape[i]
    return Runs(at, numpy.full(len(at), size),
                 box.address + numpy.arange(len(at)) * size)


def collect(boxes: Iterable[Box]) -> Runs:
    """The runs of all boxes, by place in the file."""
    runs = [_runs_of(box) for box in boxes if 0 not in box.lengths]
    if not runs:
        return Runs(*numpy.empty((3, 0), "i8"))
    joined = Runs(*(numpy.concatenate(arrays) for arrays in zip(*runs)))
    return joined.take(numpy.argsort(joined.at, kind="stable"))


def cut(runs: Runs, length: int) -> tuple[Runs, numpy.ndarray]:
    """Cut them at the edges of windows. @return them, and the window of each."""
    first = runs.at // length
    count = (runs.at + runs.size - 1) // length - first + 1
    whose = numpy.repeat(numpy.arange(len(count)), count)
    nth = numpy.arange(len(whose)) - numpy.repeat(numpy.cumsum(count) - count, count)
    window = first[whose] + nth
    at, size, address = runs.take(whose)
    begin = numpy.maximum(at, window * length)
    end = numpy.minimum(at + size, (window + 1) * length)
    return Runs(begin, end - begin, address + begin - at), window
