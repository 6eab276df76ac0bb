# SPDX-License-Identifier: BSD-3-Clause
"""The programs of `neighbours`: neighbours.py FUNCTION ARGUMENT...

A place is "capstan://" or a mount.
"""
import collections
import contextlib
import itertools
import os
import random
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import Any, Callable, Iterator

from table import print_table

SAMPLE, BATCH, SHARDS, EACH, NAMES, MIB, PORT = 110000, 4, 16, 200, 60, 1 << 20, 7007
LINK, TIME = float(os.environ["MBIT"]) * 1e6 / 8, float(os.environ["TIME"])
CLUSTER = "capstan://"
now = time.monotonic


def fill(place: str) -> None:
    for name, count, content in ("samples", SHARDS, os.urandom(SAMPLE * EACH)), \
            ("names", NAMES, b"x"):
        os.mkdir(f"{place}/{name}")
        for i in range(count):
            Path(place, name, str(i)).write_bytes(content)


def echo(address: str) -> None:
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((address, PORT))
    while True:
        server.sendto(*server.recvfrom(8))


def round_trip(address: str) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as link, contextlib.suppress(TimeoutError):
        link.settimeout(0.5)
        link.sendto(b"x", (address, PORT))
        link.recv(8)


def cluster() -> Any:
    import capstan.fsspec
    return capstan.fsspec.FileSystem()


def open_cold(path: str) -> int:
    fd = os.open(path, os.O_RDONLY)
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
    return fd


def uncache(root: str) -> None:
    """Keep the servers' objects out of the page cache."""
    paths = [path for path in Path(root).rglob("objects/**/*") if path.is_file()]
    while True:
        for path in paths:
            os.close(open_cold(str(path)))
        time.sleep(0.2)


def save(path: str, mib: int, comm: Any = "self") -> Callable[[], Any]:
    """Begin a checkpoint. The result waits for it."""
    def write() -> None:
        with open(path, "wb") as file:
            file.writelines(bytes(16 * MIB) for _ in range(mib // 16))
            os.fsync(file.fileno())

    if not path.startswith(CLUSTER):
        return ThreadPoolExecutor(1).submit(write).result
    import capstan
    import numpy
    return capstan.save_checkpoint(path, {"w": numpy.zeros(mib * MIB, "u1")}, comm=comm,
                                   wait=False).wait


def stream(place: str, number: int) -> None:
    for i in itertools.count(4 * number + number // 4):
        path = f"{place}/samples/{i % SHARDS}"
        with cluster().open(path) if place == CLUSTER else open(open_cold(path), "rb") as file:
            while file.read(16 * MIB):
                pass


def other(place: str, row: str, processes: str, ready: str) -> None:
    """Save or read while the file `ready` exists."""
    import capstan.fsspec  # noqa: F401 (once, for all children)
    children = []
    for number in range(int(processes)):
        children.append(os.fork())
        while children[-1] == 0 and row == "other-save":
            save(f"{place}/{socket.gethostname()}-{number}", 64)()
        if children[-1] == 0 and row == "disk":  # its requests cost the disk as much as the job's
            collections.deque(load(place, seed=random.getrandbits(31)), 0)
        if children[-1] == 0:
            stream(place, number)
    Path(ready).touch()
    while os.path.exists(ready):
        time.sleep(0.1)
    for pid in children:
        os.kill(pid, 9)
    sys.exit(not all([os.WIFSIGNALED(os.waitpid(pid, 0)[1]) for pid in children]))


def time_calls(call: Callable[[int], Any], seconds: float, pause: float) -> list[float]:
    times: list[float] = []
    end = now() + seconds
    while (began := now()) < end:
        call(len(times))
        times.append(now() - began)
        time.sleep(pause)
    return sorted(times)


def batches_of_mount(place: str) -> Iterator[list[bytes]]:
    def read(batch: list[int]) -> list[bytes]:
        return [os.pread(files[i // EACH], SAMPLE, i % EACH * SAMPLE) for i in batch]

    files = [open_cold(f"{place}/samples/{i}") for i in range(SHARDS)]
    for fd in files:
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
    order = itertools.cycle(random.sample(range(SHARDS * EACH), SHARDS * EACH))
    pool = ThreadPoolExecutor(8)
    ahead: collections.deque = collections.deque()
    while True:
        while len(ahead) < 16:
            ahead.append(pool.submit(read, list(itertools.islice(order, BATCH))))
        yield ahead.popleft().result()


def load(place: str, comm: Any = "self", seed: int = 0) -> Iterator[Any]:
    import capstan
    return batches_of_mount(place) if place != CLUSTER else iter(
        capstan.Dataset(f"{place}/samples", batch=BATCH, epochs=None, comm=comm, seed=seed,
                        tail="drop"))


def job(place: str, row: str, address: str, *counters: str) -> None:
    def moved() -> int:
        return sum(int(Path(path).read_text(encoding="ascii")) for path in counters)

    import capstan  # noqa: F401 (before MPI starts)
    comm: Any = "self"
    if "OMPI_COMM_WORLD_RANK" in os.environ:
        from mpi4py import MPI
        comm = MPI.COMM_WORLD
    stat = cluster().info if place == CLUSTER else os.stat
    batches = load(place, comm)
    step = 0 if row in ("greedy", "disk") else SAMPLE * BATCH / (0.6 * LINK)
    next(batches)
    saving = save(f"{place}/own", int(LINK * (TIME + 3) / MIB), comm) if row == "own-save" else None
    first_waits = time_calls(lambda _: next(batches), 2, step)
    with ThreadPoolExecutor(2) as pool:
        probes = [pool.submit(time_calls, call, TIME, TIME / NAMES) for call in (
            lambda i: stat(f"{place}/names/{i}"), lambda _: round_trip(address))]
        before, began = moved(), now()
        waits = time_calls(lambda _: next(batches), TIME, step)
        seconds, beside = now() - began, moved() - before
    print(1 - sum(waits) / seconds, 1e3 * waits[len(waits) * 99 // 100],
          1e3 * max(first_waits + waits),
          *(1e3 * median(probe.result()) for probe in probes),
          len(waits) * SAMPLE * BATCH / seconds / LINK, beside / seconds / LINK, flush=True)
    if saving is not None:
        saving()


def report(path: str) -> None:
    turns = collections.defaultdict(list)
    for line in Path(path).read_text(encoding="ascii").splitlines():
        system, row, *figures = line.split()
        turns[system, row].append(map(float, figures))
    print_table(["system", "row", "rate", "batch p99", "longest", "stat", "bare", "job", "other"],
                [[*key, *(f"{median(column):.2f}" for column in zip(*rows))]
                 for key, rows in turns.items()])


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
