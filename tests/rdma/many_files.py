# SPDX-License-Identifier: BSD-3-Clause
"""Shuffled batches whose samples are files of their own: a rank reads its share of a
batch in one call. Small samples are copied, and memory of large ones is pinned.

    many_files.py DIRECTORY    write the files there, for `capstan put' and `index'
    many_files.py              load them from the cluster, under mpirun
"""
import pathlib
import random
import sys

FILES = 48
SIZES = {"small": 3000, "large": 120000}


def content(kind: str, number: int) -> bytes:
    return random.Random(number).randbytes(SIZES[kind] + number)


def write(top: pathlib.Path, kind: str) -> None:
    (top / kind).mkdir(parents=True, exist_ok=True)
    for number in range(FILES):
        (top / kind / f"{number:02}.bin").write_bytes(content(kind, number))


def load(kind: str) -> None:
    from mpi4py import MPI

    import capstan

    seen = []
    for batch in capstan.Dataset(f"capstan:/files/{kind}", batch=16, epochs=2, seed=1):
        for sample in batch:
            assert bytes(sample) == content(kind, sample.number), sample.number
            seen.append(sample.number)
    assert sorted(MPI.COMM_WORLD.allreduce(seen)) == sorted(2 * list(range(FILES)))


if __name__ == "__main__":
    for name in SIZES:
        if len(sys.argv) > 1:
            write(pathlib.Path(sys.argv[1]), name)
        else:
            load(name)
