# SPDX-License-Identifier: BSD-3-Clause
"""The calls of the script `calls`.

    calls.py make MOUNTED
    mpirun calls.py time MOUNTED PLACE PATTERN,...

PLACE is the directory MOUNTED by the name that MPI-IO gets. Each call is repeated for a fixed time,
at random places, and a word of each read is checked. Rank 0 prints the call's name, its median in
microseconds, and the microseconds that the computing processes of busy.py lose for each call. Only
rank 0 makes the independent calls, while the other one sleeps.
"""
import mmap
import os
import random
import statistics
import sys
import time
from typing import Any, Callable

import numpy

import busy

SIZES = {"4k": 4096, "4m": 4 << 20}
FILE_BYTES = 64 << 20
SECONDS, CALLS_MIN = 0.15, 12
SAMPLES = {"2k": 2000, "110k": 110_000}
WORDS = numpy.arange(FILE_BYTES // 8, dtype="u8")


def make(mounted: str) -> None:
    import h5py
    WORDS.tofile(f"{mounted}/words")
    with h5py.File(f"{mounted}/words.h5", "w") as file:
        file["words"] = WORDS
    for size in SAMPLES.values():
        os.mkdir(f"{mounted}/samples-{size}")
        WORDS[:FILE_BYTES // 2 // size * size // 8].tofile(f"{mounted}/samples-{size}/data.bin")


def repeat(name: str, call: Callable[[], object], comm: Any = None) -> None:
    """With a communicator, all of its ranks call equally often."""
    def times(count: int) -> list[float]:
        marks = [time.perf_counter()]
        for _ in range(count):
            call()
            marks.append(time.perf_counter())
        return list(numpy.diff(marks))

    count = max(CALLS_MIN, int(SECONDS / statistics.mean(times(CALLS_MIN)[2:])))
    count, pids = comm.bcast(count) if comm else count, os.environ.get("BUSY_PIDS", "")
    before = busy.lost_ms(pids)
    median = statistics.median(times(count))
    lost_ms = max(0, busy.lost_ms(pids) - before)
    if not comm or comm.rank == 0:
        print(f"{name} {median * 1e6:.1f} {lost_ms * 1000 / count:.1f}", flush=True)


def transfers(name: str, read: Any, write: Any = None, comm: Any = None) -> None:
    """Time read(offset, words) and write(offset, words) in each size."""
    def checked(words: Any) -> None:
        read(offset := somewhere(words), words)
        assert words[-1] == offset // 8 + words.size - 1, f"{name}: wrong bytes"

    def somewhere(words: Any) -> int:
        ranks, rank = (comm.size, comm.rank) if comm else (1, 0)
        return (random.randrange(FILE_BYTES // words.nbytes // ranks) * ranks + rank) * words.nbytes

    def rewrite(words: Any) -> None:
        write(offset := somewhere(words), WORDS[offset // 8:][:words.size])

    for label, size in SIZES.items():
        buffer = numpy.frombuffer(mmap.mmap(-1, size, mmap.MAP_PRIVATE), "u8")  # aligned
        if read:
            repeat(f"{name}-read-{label}", lambda: checked(buffer), comm)
        if write:
            repeat(f"{name}-write-{label}", lambda: rewrite(buffer), comm)


def time_mpi() -> None:
    file = MPI.File.Open(MPI.COMM_SELF, f"{place}/words", MPI.MODE_RDWR)
    transfers("mpi", file.Read_at, file.Write_at)
    transfers("mpi-nonblocking", lambda offset, words: file.Iread_at(offset, words).Wait())
    file.Close()


def time_all() -> None:
    world = MPI.COMM_WORLD
    file = MPI.File.Open(world, f"{place}/words", MPI.MODE_RDWR)
    transfers("all", file.Read_at_all, file.Write_at_all, world)
    file.Close()
    repeat("all-open", lambda: MPI.File.Open(world, f"{place}/words").Close(), world)


def time_hdf5() -> None:
    import h5py
    with h5py.File(f"{place}/words.h5", "r", driver="mpio", comm=MPI.COMM_SELF) as file:
        data = file["words"]
        transfers("hdf5", lambda offset, words: data.read_direct(
            words, numpy.s_[offset // 8:offset // 8 + words.size]))


def time_loader() -> None:
    if place != "capstan:":
        return
    import capstan

    def checked(steps: int) -> None:
        for _ in range(steps):
            last = next(batches)[-1]
            assert last.array[:8].view("u8")[0] == last.number * size // 8, "loader: wrong bytes"

    world = MPI.COMM_WORLD
    for label, size in SAMPLES.items():
        with capstan.Dataset(f"capstan:///samples-{size}", comm=world, batch_size=32, epochs=None,
                             copy=False, progress="caller") as batches:
            steps = SIZES["4m"] // size // 32  # more than the loader reads at once
            repeat(f"loader-{label}", lambda: checked(steps), world)


def time_mount() -> None:
    def create() -> None:
        os.close(os.open(f"{mounted}/new", os.O_WRONLY | os.O_CREAT | os.O_EXCL))
        os.unlink(f"{mounted}/new")

    fd = os.open(f"{mounted}/words", os.O_RDONLY | os.O_DIRECT)
    transfers("mount", lambda offset, words: os.preadv(fd, [words], offset))
    os.close(fd)
    fd = os.open(f"{mounted}/words", os.O_WRONLY)
    transfers("mount", None, lambda offset, words: os.pwrite(fd, words, offset))
    os.close(fd)
    repeat("mount-create", create)


if __name__ == "__main__":
    if sys.argv[1] == "make":
        make(sys.argv[2])
        sys.exit()
    from mpi4py import MPI
    mounted, place, patterns = sys.argv[2:]
    for pattern in patterns.split(","):
        if pattern in ("all", "loader") or MPI.COMM_WORLD.rank == 0:
            globals()[f"time_{pattern}"]()
        barrier = MPI.COMM_WORLD.Ibarrier()
        while not barrier.Test():
            time.sleep(0.01)
