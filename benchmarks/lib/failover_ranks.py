# SPDX-License-Identifier: BSD-3-Clause
"""Ranks that write and read one file collectively and compare every byte, for
benchmarks/failover.

usage: mpirun python3 failover_ranks.py FILE PIECES BYTES STATE STOP

As failover_load.py with one large file, in which the pieces of the ranks alternate.
Rank 0 says "ready", and at the end a line of JSON for each rank.
"""
import contextlib
import pathlib
import random
import sys
import time
from typing import Iterator

from mpi4py import MPI

from failover_load import Program

WORLD = MPI.COMM_WORLD
REST_S = 0.1


class Rank(Program):
    @contextlib.contextmanager
    def agreed(self) -> Iterator[None]:
        """A call that fails on one rank fails on all, so that none waits alone."""
        text = ""
        try:
            yield
        except MPI.Exception as error:
            text = str(error)
        text = max(WORLD.allgather(text))
        if text:
            raise OSError(0, text)

    @contextlib.contextmanager
    def opened(self, mode: int) -> Iterator[MPI.File]:
        with self.agreed():
            file = self.call(MPI.File.Open, WORLD, str(self.top), mode)
        try:
            yield file
        finally:
            with self.agreed():
                self.call(file.Close)

    def offset(self, piece: int) -> int:
        return (piece * WORLD.size + WORLD.rank) * self.size

    def data(self, piece: int, version: int) -> bytes:
        return super().data(self.offset(piece), version)

    def put(self, piece: int, data: bytes) -> None:
        with self.opened(MPI.MODE_CREATE | MPI.MODE_WRONLY) as file:
            with self.agreed():
                self.call(file.Write_at_all, self.offset(piece), data)
            with self.agreed():
                self.call(file.Sync)

    def get(self, piece: int) -> bytes:
        data = bytearray(self.size)
        with self.opened(MPI.MODE_RDONLY) as file, self.agreed():
            self.call(file.Read_at_all, self.offset(piece), data)
        return bytes(data)


def main() -> None:
    path, pieces, size, state, stop = sys.argv[1:]
    random.seed(WORLD.bcast(random.random()))
    rank = Rank(pathlib.Path(path), 1, int(pieces), int(size),
                pathlib.Path(f"{state}.{WORLD.rank}"))
    rank.begin()
    if WORLD.rank == 0:
        print("ready", flush=True)
    while not WORLD.bcast(pathlib.Path(stop).exists()):
        rank.step()
        time.sleep(REST_S)
    for line in WORLD.gather(rank.end()) or []:
        print(line)


if __name__ == "__main__":
    main()
