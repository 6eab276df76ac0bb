# SPDX-License-Identifier: BSD-3-Clause
"""The ranks of benchmarks/many_shards: one shuffled epoch of a dataset.

usage: shards.py dataset|groups|torch PATH BATCH

    dataset  capstan.Dataset
    groups   the same, with the same samples for each two ranks
    torch    capstan.torch.Dataset, asked for batches as a DataLoader's worker is

Rank 0 prints one JSON object. It uses nothing that release 0.2 lacks.
"""
import json
import os
import random
import resource
import sys
import time
from typing import Iterator

from mpi4py import MPI

import capstan

WORLD = MPI.COMM_WORLD


def torch_batches(path: str, batch: int) -> Iterator[int]:
    from capstan.torch import Dataset

    data = Dataset(path)
    numbers = random.Random(1).sample(range(len(data)), len(data))
    yield 0
    for first in range(0, len(numbers) - batch + 1, batch):
        yield len(data.__getitems__(numbers[first + WORLD.rank:first + batch:WORLD.size]))


def batches(path: str, batch: int, group: int) -> Iterator[int]:
    with capstan.Dataset(path, batch=batch, group=group, tail="drop") as data:
        yield 0
        for one in data:
            yield len(one.samples) if WORLD.rank % group == 0 else 0


def main() -> None:
    way, path, batch = sys.argv[1], sys.argv[2], int(sys.argv[3])
    counts = torch_batches(path, batch) if way == "torch" else \
        batches(path, batch, 2 if way == "groups" else 1)
    next(counts)  # the index is read
    WORLD.Barrier()
    start, cpu = time.perf_counter(), time.process_time()
    samples = steps = descriptors = 0
    for count in counts:
        samples, steps = samples + count, steps + 1
        if steps & (steps - 1) == 0:  # a few looks are enough
            descriptors = max(descriptors, len(os.listdir("/proc/self/fd")))
    figure = {"samples": WORLD.allreduce(samples), "steps": steps,
              "seconds": time.perf_counter() - start,
              "cpu_seconds": WORLD.allreduce(time.process_time() - cpu),
              "descriptors": WORLD.allreduce(descriptors, MPI.MAX),
              "memory_kib": WORLD.allreduce(
                  resource.getrusage(resource.RUSAGE_SELF).ru_maxrss, MPI.MAX)}
    if WORLD.rank == 0:
        print(json.dumps(figure))


if __name__ == "__main__":
    main()
