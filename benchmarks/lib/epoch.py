# SPDX-License-Identifier: BSD-3-Clause
"""The datasets and the training of benchmarks/first_epoch.

    epoch.py LAYOUT SAMPLES COMPUTE DIR [RANK]

Without RANK, it runs a rank on each node. At its start and after each epoch it prints a line,
and after the last it waits for its input to end. As in a DataLoader, a rank's workers are
processes that read a few samples ahead.
"""
import collections
import functools
import multiprocessing
import os
import pathlib
import random
import subprocess
import sys
import time
from typing import Any

HOSTS = str(pathlib.Path(__file__).resolve().parents[2] / "tests/lib/hosts")
NODES = ["h1", "h2", "h3", "h4"]
EPOCHS, WORKERS, AHEAD = 3, 2, 4
SAMPLE = 110_000  # bytes; the mean of ImageNet
PER_FILE = {"hdf5": 1 << 40, "shards": 16, "files": 1}
NOISE = random.Random(0).randbytes(SAMPLE + (1 << 20))


def sample_of(number: int) -> bytes:
    return NOISE[number:number + SAMPLE]


def path_of(top: str, layout: str, number: int) -> pathlib.Path:
    file = number // PER_FILE[layout]
    return pathlib.Path(top, f"{file // 1000:03}", f"{file:06}")


def make(top: str, layout: str, samples: int) -> None:
    for first in range(0, samples, PER_FILE[layout]):
        path = path_of(top, layout, first)
        path.parent.mkdir(parents=True, exist_ok=True)
        content = b"".join(map(sample_of, range(first, min(first + PER_FILE[layout], samples))))
        if layout != "hdf5":
            path.write_bytes(content)
            continue
        import h5py
        import numpy
        with h5py.File(path, "w", locking=False) as file:
            file["samples"] = numpy.frombuffer(content, numpy.uint8).reshape(samples, SAMPLE)


@functools.cache
def open_hdf5(path: pathlib.Path) -> Any:
    import h5py
    return h5py.File(path, "r", locking=False)["samples"]


@functools.lru_cache(512)
def open_shard(path: pathlib.Path) -> Any:
    return open(path, "rb", 0)


def drop_pages(file: Any) -> None:
    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def load(top: str, layout: str, number: int) -> None:
    path = path_of(top, layout, number)
    if layout == "hdf5":
        found = open_hdf5(path)[number].tobytes()
    elif layout == "shards":
        found = os.pread(open_shard(path).fileno(), SAMPLE, number % PER_FILE[layout] * SAMPLE)
    else:
        with open(path, "rb", 0) as file:
            found = file.read(SAMPLE)
            drop_pages(file)
    assert found == sample_of(number), number


def rank(layout: str, samples: int, compute: float, top: str, number: int) -> None:
    if layout == "hdf5":
        import h5py  # noqa: F401; once for all workers
    with multiprocessing.Pool(WORKERS) as pool:
        for epoch in range(EPOCHS):
            print(flush=True)
            input()
            own = random.Random(epoch).sample(range(samples), samples)[number::len(NODES)]
            ahead: collections.deque[Any] = collections.deque()
            for step in range(len(own) + AHEAD):
                if step < len(own):
                    ahead.append(pool.apply_async(load, (top, layout, own[step])))
                if step >= AHEAD:
                    ahead.popleft().get()
                    time.sleep(compute / len(own))
            for path in {path_of(top, layout, n) for n in own if layout != "files"}:
                with open(path, "rb", 0) as file:
                    drop_pages(file)
        print(flush=True)
        input()


def train(words: list[str]) -> None:
    ranks = [subprocess.Popen([HOSTS, "run", node, sys.executable, __file__, *words, str(number)],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
             for number, node in enumerate(NODES)]
    for epoch in range(EPOCHS + 1):
        if not all(one.stdout.readline() for one in ranks):
            sys.exit("a rank has failed")
        print(flush=True)
        if epoch == EPOCHS:
            sys.stdin.read()
        for one in ranks:
            one.stdin.write(b"\n")
    sys.exit(any([one.wait() for one in ranks]))


if __name__ == "__main__" and len(sys.argv) == 5:
    train(sys.argv[1:])
elif __name__ == "__main__":
    rank(sys.argv[1], int(sys.argv[2]), float(sys.argv[3]), sys.argv[4], int(sys.argv[5]))
