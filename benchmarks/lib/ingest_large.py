# SPDX-License-Identifier: BSD-3-Clause
"""The large load of benchmarks/ingest: processes write a file each in pieces of 1 MiB
and sync it, read it so, or pick pieces of 4 KiB from it at random.

    ingest_large.py DIRECTORY write|read|pick PROCESSES MIB_OF_EACH

Prints the seconds that it took, and the processor seconds of the whole machine.
"""
import os
import pathlib
import random
import sys
import time

PICKS = 16  # reads of 4 KiB for each MiB


def busy_seconds() -> float:
    """Of all processors: in programs, the kernel's threads and interrupts."""
    ticks = [int(n) for n in pathlib.Path("/proc/stat").read_text().split()[1:8]]
    return (sum(ticks) - ticks[3] - ticks[4]) / os.sysconf("SC_CLK_TCK")


def write(path: str, piece: bytes, count: int) -> None:
    with open(path, "xb", buffering=0) as file:
        for _ in range(count):
            assert file.write(piece) == len(piece), path
        os.fsync(file.fileno())


def read(path: str, piece: bytes, count: int) -> None:
    found = bytearray(len(piece))
    with open(path, "rb", buffering=0) as file:
        for _ in range(count):
            assert file.readinto(found) == len(piece), path
    assert found == piece, path


def pick(path: str, piece: bytes, count: int) -> None:
    draw = random.Random(path)
    with open(path, "rb", buffering=0) as file:
        for _ in range(count * PICKS):
            at = draw.randrange(count * 256) * 4096
            assert os.pread(file.fileno(), 4096, at) == piece[:4096], path


def main(directory: str, side: str, processes: str, count: str) -> int:
    job = {"write": write, "read": read, "pick": pick}[side]
    piece = bytes(range(256)) * 4096
    began, busy = time.monotonic(), busy_seconds()
    for number in range(int(processes)):
        if os.fork() == 0:
            job(f"{directory}/{number}", piece, int(count))
            os._exit(0)
    failed = [os.wait()[1] != 0 for _ in range(int(processes))]
    print(time.monotonic() - began, busy_seconds() - busy)
    return int(any(failed))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
