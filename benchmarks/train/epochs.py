# SPDX-License-Identifier: BSD-3-Clause
"""The ranks of benchmarks/tiers: epochs of a dataset with shuffle=window.

usage: epochs.py PATH WINDOW EPOCH EPOCHS SECONDS

A step computes for SECONDS. With 0 EPOCHS the ranks end after the first batch. The
loader compares every sample with its CRC32C. Rank 0 prints one JSON object.
"""
import json
import sys
import time

from mpi4py import MPI

import capstan

WORLD = MPI.COMM_WORLD


def main() -> None:
    path, compute = sys.argv[1], float(sys.argv[5])
    window, epoch, epochs = map(int, sys.argv[2:5])
    samples, steps, first = 0, 0, 0.0
    with capstan.Dataset(path, batch=256, shuffle="window", window=window, tail="short",
                         epoch=epoch, epochs=epochs or 1) as data:
        for batch in data:
            first = first or time.monotonic()
            samples, steps = samples + len(batch), steps + 1
            if epochs == 0:
                break
            time.sleep(compute)
        seconds = time.monotonic() - first
    figure = {"samples": WORLD.allreduce(samples), "seconds": seconds,
              "computing": steps * compute / seconds,
              "first_batch_at": WORLD.allreduce(first, MPI.MAX)}
    if WORLD.rank == 0:
        print(json.dumps(figure))


if __name__ == "__main__":
    main()
