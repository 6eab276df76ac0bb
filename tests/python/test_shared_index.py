# SPDX-License-Identifier: BSD-3-Clause
"""test_shared_index.py SAMPLES: eight processes together hold 16 bytes a sample."""
from __future__ import annotations

import multiprocessing
import os
import resource
import shutil
import subprocess
import sys
from typing import Any

import numpy

import capstan
from capstan import _shared_index


def make(name: str, count: int, first: int = 0) -> None:
    os.makedirs(name, exist_ok=True)
    numpy.arange(first, first + count, dtype="u4").tofile(name + "/numbers")
    subprocess.run(["capstan", "index", "--type", "u4", name], check=True, capture_output=True)


def open_checked(path: str, first: int = 0) -> capstan.Dataset:
    data = capstan.Dataset(path, batch=100, tail="drop", comm="self")
    assert all(sample.value == first + sample.number for sample in next(data))
    return data


def held(pid: Any = "self") -> int:
    """Its share of the memory that no file on a disk backs."""
    with open(f"/proc/{pid}/smaps_rollup") as file:
        return 1024 * sum(int(line.split()[1]) for line in file
                          if line.startswith(("Pss_Anon", "Pss_Shmem")))


def indexes(pid: Any = "self") -> set[str]:
    with open(f"/proc/{pid}/maps") as file:
        return {line.split()[4] for line in file if "memfd:capstan-index" in line}


def serve(path: str, pipe: Any) -> None:
    data = [open_checked(path.replace("large", "small"))]  # libraries take their memory now
    pipe.send("ready")
    while pipe.recv():
        data.append(open_checked(path))
        pipe.send("open")


class Worker:
    def __init__(self, path: str, method: str = "fork"):
        self.pipe, theirs = multiprocessing.Pipe()
        self.process = multiprocessing.get_context(method).Process(
            target=serve, args=(path, theirs), daemon=True)
        self.process.start()
        theirs.close()
        self.pid = self.process.pid
        self.pipe.recv()

    def kill(self) -> None:
        self.process.kill()
        self.process.join()


def open_all(workers: list[Worker]) -> None:
    for worker in workers:
        worker.pipe.send(True)
    for worker in workers:
        worker.pipe.recv()


def check_workers(path: str, count: int) -> None:
    workers = [Worker(path) for _ in range(7)] + [Worker(path, "spawn")]
    before = sum(held(worker.pid) for worker in workers)
    open_all(workers)
    each = (sum(held(worker.pid) for worker in workers) - before) / count
    print(f"{path}: eight workers hold {each:.1f} bytes for each of {count} samples")
    assert 15 <= each <= 16 + (32 << 20) / count  # and buffers
    shared = indexes(workers[0].pid)
    assert len(shared) == 1 and all(indexes(worker.pid) == shared for worker in workers)
    for _ in range(2):  # whichever has read it, the others pass it on
        for worker in workers:
            open_all([later := Worker(path)])
            worker.kill()
            assert indexes(later.pid) == shared
            workers[workers.index(worker)] = later
    for worker in workers:
        worker.kill()


def check_changes() -> None:
    """A process that holds an old index gives it to nobody."""
    make("changing", 9000)
    open_all([worker := Worker("changing")])
    make("changing", 9000, 5)
    open_checked("changing", 5).close()
    with open("changing/index", "r+b") as file:
        file.seek(70000)
        file.write(b"damage")
    try:
        open_checked("changing", 5)
        raise AssertionError("a damaged index was opened")
    except capstan.Error as error:
        assert "damaged" in str(error), error
    worker.kill()


def check_many() -> None:
    """More datasets than descriptors leave most of these free, and a large index is shared."""
    make("task", 9000)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (128, limits[1]))
    before = len(os.listdir("/proc/self/fd"))
    tasks = [open_checked(shutil.copytree("task", f"task{i}")) for i in range(150)]
    assert len(os.listdir("/proc/self/fd")) <= before + 128 // 4 + 128 // 8
    assert all(sample.value == sample.number for data in tasks for sample in next(data))
    shared = indexes()
    tasks.append(open_checked("large"))
    assert len(indexes() - shared) == 1
    for data in tasks:
        data.close()
    assert len(os.listdir("/proc/self/fd")) <= before + 1  # the lock file
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def check_alone() -> None:
    """Without the lock file a process has its own copy, which goes with its last dataset."""
    def refuse() -> int:
        raise PermissionError

    _shared_index._lock_file = refuse
    both = [open_checked("large"), open_checked("large")]
    assert len(indexes()) == 1
    for data in both:
        data.close()
    assert not indexes()


if __name__ == "__main__":
    samples = int(sys.argv[1])
    make("small", 1000)
    make("large", samples)
    for name in "small", "large":
        subprocess.run(["capstan", "put", "-r", name, "/"], check=True)
    for where in "large", "capstan:///large":
        check_workers(where, samples)
    check_changes()
    check_many()
    check_alone()
