# SPDX-License-Identifier: BSD-3-Clause
"""A job that works until DIRECTORY/stop appears, and compares every byte that it reads.

    upgrade_load.py NAME DIRECTORY

Each round writes a new file together, and reads it and an earlier one. DIRECTORY/NAME has the
number of rounds. At the end all files are read again. The MPI-IO must be that of the build
tree $RELEASE_BUILD.
"""
import os
import random
import sys
import time
from pathlib import Path

from mpi4py import MPI

PART = 1_100_000  # of each rank: more than a stripe
KEPT = 40

name, directory = sys.argv[1], Path(sys.argv[2])
world = MPI.COMM_WORLD


def part(number: int, rank: int) -> bytes:
    return random.Random(f"{name} {number} {rank}").randbytes(PART)


def path(number: int) -> str:
    return f"capstan:/{name}-{number}"


def write(number: int) -> None:
    file = MPI.File.Open(world, path(number), MPI.MODE_CREATE | MPI.MODE_EXCL | MPI.MODE_RDWR)
    file.Write_at_all(world.rank * PART, part(number, world.rank))
    file.Sync()
    file.Close()


def compare(number: int) -> None:
    file = MPI.File.Open(world, path(number))
    data = bytearray(file.size)
    file.Read_at_all(0, data)
    file.Close()
    assert data == b"".join(part(number, rank) for rank in range(world.size)), number


def main() -> None:
    rounds = 0
    while not world.bcast((directory / "stop").exists()):
        write(rounds)
        compare(rounds)
        compare(random.Random(rounds).randint(max(0, rounds - KEPT), rounds))
        if world.rank == 0 and rounds > KEPT and (rounds - KEPT - 1) % 10 != 0:
            MPI.File.Delete(path(rounds - KEPT - 1))
        rounds += 1
        if world.rank == 0:
            (directory / f"{name}.next").write_text(f"{rounds}\n")
            (directory / f"{name}.next").rename(directory / name)
        time.sleep(0.2)
    for number in range(rounds):
        if number % 10 == 0 or number >= rounds - KEPT:
            compare(number)
    ours = os.path.realpath(os.environ["RELEASE_BUILD"]) + "/"
    libraries = [line for line in open("/proc/self/maps") if "/libcapstan" in line]
    assert libraries and all(ours in line for line in libraries), libraries
    if world.rank == 0:
        print(f"{name}: {rounds} rounds are right")


try:
    main()
except BaseException:
    sys.excepthook(*sys.exc_info())
    world.Abort(1)
