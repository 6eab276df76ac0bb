# SPDX-License-Identifier: BSD-3-Clause
"""The Python ranks of benchmarks/sample_rate. They print the samples a second of all.

    samples.py python|alone SECONDS BATCH DATASET

BATCH is a rank's. "alone" reads as ranks of torchrun and workers of a DataLoader do, without
MPI. With 0 seconds it takes one epoch.
"""
import sys
import time

from mpi4py import MPI

import capstan


def time_steps(data: capstan.Dataset, steps: int) -> float:
    """The seconds that the slowest rank takes."""
    start = time.perf_counter()
    for _ in range(steps):
        for sample in next(data):
            sample.array.item(0)
    return MPI.COMM_WORLD.allreduce(time.perf_counter() - start, MPI.MAX)


def main(way: str, seconds: float, batch: int, path: str) -> None:
    world = MPI.COMM_WORLD
    with capstan.Dataset(path, batch_size=batch, epochs=None, tail="drop",
                         _part=(world.rank, world.size) if way == "alone" else None) as data:
        steps = 8 if seconds > 0 else data.steps
        if seconds > 0:
            time_steps(data, steps)  # they connect, and open the files
        while (took := time_steps(data, steps)) < seconds / 2:
            steps *= 2
    if world.rank == 0:
        print(round(world.size * steps * batch / took))


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]), int(sys.argv[3]), sys.argv[4])
