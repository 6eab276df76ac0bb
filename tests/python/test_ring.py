# SPDX-License-Identifier: BSD-3-Clause
"""Cooperative reads without MPI, by threads that stand for ranks on random nodes.

    test_ring.py FIRST-SEED COUNT

Ranks want random boxes that overlap. Each gets its bytes; a wanted byte is read once, and
enters each node that wants it once at most. A send ends only when its receive is posted.
"""
from __future__ import annotations

import collections
import concurrent.futures
import errno
import math
import pickle
import random
import sys
import threading
from typing import Any, Callable

import numpy

from capstan import _boxes, _ring
from capstan._group import Group
from capstan._lib import Error

SECONDS = 240  # after which a wait is a deadlock


class World:
    def __init__(self, nodes: list[int]):
        self.nodes, self.lock = nodes, threading.Lock()
        self.barrier = threading.Barrier(len(nodes), timeout=SECONDS)
        self.values: list[bytes] = [b""] * len(nodes)
        self.posted: dict[Any, collections.deque] = collections.defaultdict(collections.deque)
        self.entered: collections.Counter = collections.Counter()

    def post(self, source: int, target: int, is_send: bool, data: Any) -> Callable[[], None]:
        done = threading.Event()
        with self.lock:
            self.posted[source, target, is_send].append((data, done))
            sends, receives = (self.posted[source, target, side] for side in (True, False))
            if sends and receives:
                (sent, one), (room, other) = sends.popleft(), receives.popleft()
                assert room.size == sent.size
                room[:] = sent
                if self.nodes[source] != self.nodes[target]:
                    self.entered[self.nodes[target]] += sent.size
                one.set()
                other.set()

        def wait() -> None:
            assert done.wait(SECONDS), "deadlock"

        return wait


class Rank(Group):
    def __init__(self, world: World, rank: int):
        self.world, self.rank, self.size = world, rank, len(world.nodes)

    def allgather(self, value: Any) -> list[Any]:
        self.world.values[self.rank] = pickle.dumps(value)
        self.world.barrier.wait()
        values = list(map(pickle.loads, self.world.values))
        self.world.barrier.wait()
        return values

    def nodes(self) -> list[int]:
        return self.world.nodes

    def send(self, data: Any, rank: int) -> Callable[[], None]:
        return self.world.post(self.rank, rank, True, data)

    def receive(self, data: Any, rank: int) -> Callable[[], None]:
        return self.world.post(rank, self.rank, False, data)


def draw_wants(rng: random.Random, size: int) -> tuple[list[list[Any]], int]:
    """For each rank (offset, itemsize, shape, index), and the size of the file."""
    wants: list[list[Any]] = [[] for _ in range(size)]
    end = 0
    for _ in range(rng.randint(1, 6)):
        shape = [rng.randint(1, 12) for _ in range(rng.randint(0, 3))]
        itemsize = rng.choice([1, 2, 8])
        choices = [tuple(slice(*sorted(rng.randint(0, n) for _ in "ab")) if rng.random() < 0.5
                         else slice(0, n) for n in shape) for _ in range(3)]
        for own in wants:
            own += [(end, itemsize, shape, index)
                    for index in rng.choices(choices, k=rng.choice([0, 1, 1, 1, 2]))]
        end += itemsize * math.prod(shape)
    return wants, end


def check(seed: int) -> None:
    rng = random.Random(seed)
    size = rng.randint(2, 7)
    world = World([rng.randrange(size) for _ in range(size)])
    _ring.CHUNK_MIN = _ring.CHUNK_MAX = rng.choice([7, 64, 500])
    wants, end = draw_wants(rng, size)
    file = numpy.frombuffer(rng.randbytes(end), numpy.uint8)
    reads, wanted = numpy.zeros((2, size, end), int)  # by node
    must_fail = seed % 5 == 0

    def run(rank: int) -> None:
        def read_boxes(_: str, boxes: list[_boxes.Box]) -> None:
            if must_fail:
                raise OSError(errno.EIO, f"of rank {rank}")
            for at, length, address in zip(*(row.tolist() for row in _boxes.collect(boxes))):
                _boxes.memory(address, length)[:] = file[at:at + length]
                with world.lock:
                    reads[world.nodes[rank], at:at + length] += 1

        places, boxes = [], []
        for offset, itemsize, shape, index in wants[rank]:
            place = numpy.arange(itemsize * math.prod(shape)).reshape(*shape, itemsize)[index]
            room = numpy.zeros(place.shape, numpy.uint8)
            places.append((offset + place, room))
            wanted[world.nodes[rank], offset + place] = 1
            boxes.append(_boxes.Box(offset, itemsize, shape, [one.start for one in index],
                                    place.shape[:-1], room.ctypes.data))
        _ring.read(Rank(world, rank), {"file": boxes}, read_boxes)
        assert all(numpy.array_equal(file[place], room) for place, room in places)

    with concurrent.futures.ThreadPoolExecutor(size) as pool:
        errors = [one.exception() for one in [pool.submit(run, i) for i in range(size)]]
    if must_fail and wanted.any():
        assert all(isinstance(error, Error) and error.code == -errno.EIO for error in errors)
        assert len(set(map(str, errors))) == 1, errors
        return
    for error in filter(None, errors):
        raise error
    assert numpy.array_equal(reads.sum(axis=0), wanted.any(axis=0))
    for node in range(size):
        assert world.entered[node] + reads[node].sum() == wanted[node].sum()


for number in range(int(sys.argv[1]), int(sys.argv[1]) + int(sys.argv[2])):
    print("seed", number, flush=True)
    check(number)
