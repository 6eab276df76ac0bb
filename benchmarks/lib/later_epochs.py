# SPDX-License-Identifier: BSD-3-Clause
"""later_epochs.py make|WAY SHAPE: the dataset and the ranks of benchmarks/later_epochs."""
import contextlib
import os
import pathlib
import random
import statistics
import subprocess
import sys
import time
import zlib
from collections.abc import Callable, Iterator
from typing import Any

import h5py
import numpy
from mpi4py import MPI

SAMPLE, SHARDS, FIRST_SECONDS = int(os.environ.get("SAMPLE", 110000)), 16, 3
COUNT = (int(os.environ.get("MIB", 256)) << 20) // SAMPLE // SHARDS * SHARDS
world, opened = MPI.COMM_WORLD, contextlib.ExitStack()
Epoch = Callable[[list[int]], Iterator[Any]]


def make(shape: str) -> None:
    rows = numpy.frombuffer(os.urandom(COUNT * SAMPLE), "u1").reshape(COUNT, SAMPLE)
    os.mkdir(shape)
    if shape == "one":
        with h5py.File("one/set.h5", "w") as file:
            file["rows"] = rows
        return
    pathlib.Path(shape, "a").mkdir()
    for number, part in enumerate(numpy.split(rows, SHARDS if shape == "shards" else COUNT)):
        part.tofile(f"{shape}/a/{number}")
    how = ["--record-size", str(SAMPLE)] if shape == "shards" else ["--format", "raw"]
    subprocess.run(["capstan", "index", *how, shape], check=True, stdout=subprocess.DEVNULL)


def by_hdf5(top: str) -> Epoch:
    rows = opened.enter_context(h5py.File(f"{top}/set.h5", "r", driver="mpio", comm=world))["rows"]
    return lambda share: (rows[number] for number in share)


def by_mpi(top: str) -> Epoch:
    files = [MPI.File.Open(world, f"{top}/a/{shard}") for shard in range(SHARDS)]
    for file in files:
        opened.callback(file.Close)
    buffer = bytearray(SAMPLE)

    def read(number: int) -> bytearray:
        files[number % SHARDS].Read_at(number // SHARDS * SAMPLE, buffer)
        return buffer

    return lambda share: map(read, share)


def by_loader(top: str) -> Epoch:
    import capstan
    data = opened.enter_context(
        capstan.Dataset(top, batch_size=32, epochs=None, tail="drop", copy=False))
    return lambda _: (sample.array for _ in range(data.steps) for sample in next(data))


def by_posix(top: str) -> Epoch:
    if top.startswith("files"):
        return lambda share: (pathlib.Path(f"{top}/a/{number}").read_bytes() for number in share)
    fd = os.open(f"{top}/set.h5", os.O_RDONLY)
    return lambda share: (os.pread(fd, SAMPLE, number * SAMPLE) for number in share)


def time_epoch(epoch: Epoch, seed: int, pause: float = 0) -> float:
    """The milliseconds of the slowest rank."""
    share = random.Random(seed).sample(range(COUNT), COUNT)[world.rank::world.size]
    has_work = os.environ["WORK"] != "0"
    world.Barrier()
    start = time.perf_counter()
    for sample in epoch(share):
        if has_work:
            zlib.crc32(sample)
        if pause > 0:
            time.sleep(pause)
    return 1000 * world.allreduce(time.perf_counter() - start, MPI.MAX)


def measure(way: str, shape: str) -> None:
    begin = {"hdf5": by_hdf5, "mpi": by_mpi, "loader": by_loader, "posix": by_posix}[way]
    imported, copy = begin(shape), begin(f"{shape}.copy")
    time_epoch(copy, 0)
    time_epoch(imported, 0, FIRST_SECONDS * world.size / COUNT)
    second = time_epoch(imported, 1)
    turns = [(time_epoch(imported, seed), time_epoch(copy, seed))
             for seed in range(2, 2 + int(os.environ["TURNS"]))]
    later, local = map(statistics.median, zip(*turns))
    if world.rank == 0:
        print(f"{way} {shape} {second:.1f} {later:.1f} {local:.1f} {later / local:.2f}")


if __name__ == "__main__":
    if sys.argv[1] == "make":
        make(sys.argv[2])
    else:
        with opened:
            measure(*sys.argv[1:])
