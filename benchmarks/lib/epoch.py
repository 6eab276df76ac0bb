# SPDX-License-Identifier: BSD-3-Clause
"""The dataset, the loader and the rows of benchmarks/first_epoch.

    epoch.py make DIR | read DIR RANK | sum WAY START SENT DIR

Like a DataLoader, a rank's workers each read whole batches, two ahead. A shard is one batch.
"""
import collections
import concurrent.futures
import os
import pathlib
import random
import sys
import time

RANKS = 4
FILES, BYTES = int(os.environ["EPOCH_FILES"]), int(os.environ["EPOCH_BYTES"])
COMPUTE = float(os.environ["EPOCH_COMPUTE"])
BATCH, WORKERS = (1, 2) if BYTES >= 1 << 20 else (4, 8)
NOISE = random.Random(0).randbytes(BYTES + FILES)


def path_of(top: str, number: int) -> pathlib.Path:
    return pathlib.Path(top, f"{number // 1000:03}", f"{number:06}")


def make(top: str) -> None:
    for number in range(FILES):
        if number % 1000 == 0:
            path_of(top, number).parent.mkdir(parents=True)
        path_of(top, number).write_bytes(NOISE[number:number + BYTES])


def read(top: str, rank: str) -> None:
    def load(batch: list[int]) -> None:
        for number in batch:
            assert path_of(top, number).read_bytes() == NOISE[number:number + BYTES], number

    numbers = random.Random(1).sample(range(FILES), FILES)[int(rank)::RANKS]
    batches = [numbers[at:at + BATCH] for at in range(0, len(numbers), BATCH)]
    first = 0.0
    with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
        ahead = collections.deque(pool.submit(load, batch) for batch in batches[:2 * WORKERS])
        for step in range(len(batches)):
            ahead.popleft().result()
            first = first or time.time()
            if step + 2 * WORKERS < len(batches):
                ahead.append(pool.submit(load, batches[step + 2 * WORKERS]))
            time.sleep(COMPUTE / len(batches))
    print(first, time.time())


def add_up(way: str, start: str, sent: str, top: str) -> None:
    ranks = [pathlib.Path(top, f"rank{rank}").read_text().split() for rank in range(RANKS)]
    first, end = (max(float(times[i]) for times in ranks) - float(start) for i in (0, 1))
    print(FILES, way, f"{first:.1f} {end:.1f} {COMPUTE:.1f} {int(sent) / FILES / BYTES:.3f}")


if sys.argv[1] == "make":
    make(*sys.argv[2:])
elif sys.argv[1] == "read":
    read(*sys.argv[2:])
else:
    add_up(*sys.argv[2:])
