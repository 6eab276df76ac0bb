# SPDX-License-Identifier: BSD-3-Clause
"""Reads, writes, mappings, locks and sizes on two mounts, beside a local file as the oracle.

Usage: mappings.py SEED ROUNDS ORACLE MOUNT DAEMON_PID MOUNT DAEMON_PID

A step is drawn only where the manual promises its result: a node stores below the size that it got
by an open or a lock, and nobody else touches those bytes until they are written back.
"""
from __future__ import annotations

import contextlib
import ctypes
import fcntl
import mmap
import multiprocessing
import os
import random
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator

SEED, ROUNDS, ORACLE = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
MOUNTS, DAEMONS = sys.argv[4::2], [int(pid) for pid in sys.argv[5::2]]
SIZE_MAX, FILES = 400_000, 4
STEPS, RECORDS, PAUSE_SEC = (100, 20, 0.1) if "EMULATED" in os.environ else (150, 255, 0.001)
QUIET_SEC = 2.2  # after a change, until other mounts get grants again
MS_SYNC = 4
draw = random.Random(SEED)
processes = multiprocessing.get_context("fork")
libc = ctypes.CDLL(None)  # Python's mmap would ask for the size
libc.mmap.restype = ctypes.c_void_p
history: list[str] = []
watched: list[str] = []  # another process calls stat on these paths


class View:
    """One mount's descriptors and mapping of a file."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.reader = os.open(path, os.O_RDONLY)
        self.writer = self.memory = self.size = 0
        self.stores: list[range] = []  # not yet written back

    def map(self) -> None:
        self.writer = os.open(self.path, os.O_RDWR)
        self.memory = libc.mmap(None, ctypes.c_size_t(SIZE_MAX), mmap.PROT_READ | mmap.PROT_WRITE,
                                mmap.MAP_SHARED, self.writer, ctypes.c_long(0))

    def sync(self) -> None:
        if self.stores:
            assert libc.msync(ctypes.c_void_p(self.memory), SIZE_MAX, MS_SYNC) == 0
        self.stores = []

    def unmap(self) -> None:
        if self.writer:
            assert libc.munmap(ctypes.c_void_p(self.memory), SIZE_MAX) == 0
            os.close(self.writer)
        self.writer, self.stores = 0, []


class File:
    def __init__(self, name: str) -> None:
        self.oracle = os.open(f"{ORACLE}/{name}", os.O_RDWR)
        self.views = [View(f"{mount}/{name}") for mount in MOUNTS]

    def size(self) -> int:
        return os.fstat(self.oracle).st_size

    def stores(self) -> list[range]:
        return [store for view in self.views for store in view.stores]

    def extent(self, end: int) -> range:
        """Draw bytes below `end` that no store is pending for; often near the file's ends."""
        at = draw.choice((draw.randrange(5000), self.size() + draw.randrange(-300, 300),
                          draw.randrange(end + 1)))
        extent = range(max(at, 0), min(end, at + draw.choice((1, 40, 40, 3000, 9000, 70000))))
        history[-1] += f" {extent}"
        return range(0) if any(other.start < extent.stop and extent.start < other.stop
                               for other in self.stores()) else extent

    def compare(self, got: bytes, at: int, length: int) -> None:
        right = os.pread(self.oracle, length, at)
        assert len(got) == len(right), f"{len(got)} bytes instead of {len(right)} at {at}"
        sides = bytearray(at) + got, bytearray(at) + right
        for store in self.stores():
            sides[0][store.start:store.stop] = sides[1][store.start:store.stop]
        if sides[0] != sides[1]:
            wrong = [i for i, pair in enumerate(zip(*sides)) if pair[0] != pair[1]]
            raise AssertionError(f"bytes {wrong[0]} to {wrong[-1]}: {sides[0][wrong[0]:][:8]}")

    def read(self, view: View) -> None:
        at = draw.choice((0, draw.randrange(self.size() + 100)))
        length = draw.choice((5000, SIZE_MAX))
        self.compare(os.pread(draw.choice((view.reader, view.writer)), length, at), at, length)

    def read_all(self, view: View) -> None:
        self.compare(os.pread(view.reader, SIZE_MAX, 0), 0, SIZE_MAX)

    def write(self, view: View) -> None:
        extent = self.extent(min(SIZE_MAX, self.size() + 20000))
        data = draw.randbytes(len(extent))
        for fd in view.writer, self.oracle:
            assert os.pwrite(fd, data, extent.start) == len(data)

    def store(self, view: View) -> None:
        """Each byte differs from the one that the mapping shows, which may be stale."""
        extent, shift = self.extent(view.size), draw.randrange(1, 256)
        data = ctypes.string_at(view.memory + extent.start, len(extent)).translate(
            bytes((byte + shift) % 256 for byte in range(256)))
        ctypes.memmove(view.memory + extent.start, data, len(data))
        os.pwrite(self.oracle, data, extent.start)
        view.stores += [extent] if extent else []

    def sync(self, view: View) -> None:
        view.sync()

    def resize(self, view: View) -> None:
        size = draw.choice((draw.randrange(SIZE_MAX), 4096 * draw.randrange(9) + draw.randrange(2),
                            min(SIZE_MAX, self.size() + 40)))
        history[-1] += f" to {size}"
        for other in self.views:
            if any(store.stop > size for store in other.stores):
                other.sync()
            other.size = min(other.size, size)
        for fd in view.writer, self.oracle:
            os.ftruncate(fd, size)

    def load(self, view: View) -> None:
        view.size = self.size()
        if draw.random() < 0.5:
            self.compare(ctypes.string_at(view.memory, view.size), 0, view.size)

    def reopen(self, view: View) -> None:
        view.unmap()
        view.map()
        self.load(view)

    def lock(self, view: View) -> None:
        call = draw.choice((fcntl.flock, fcntl.lockf))
        call(view.writer, fcntl.LOCK_EX)
        self.load(view)
        self.store(view)
        call(view.writer, fcntl.LOCK_UN)
        view.stores = []

    def do(self, step: str, side: int) -> None:
        history.append(f"{self.views[side].path}, of {self.size()} bytes: {step}")
        getattr(self, step)(self.views[side])

    def close(self) -> None:
        for view in self.views:
            view.unmap()
        for side, view in enumerate(self.views):
            self.do("read_all", side)
            os.close(view.reader)
        os.close(self.oracle)


@contextlib.contextmanager
def beside(*jobs: Callable[[], object]) -> Iterator[None]:
    """Repeat each job in a process of its own."""
    def repeat(job: Callable[[], object]) -> None:
        while not is_over.wait(PAUSE_SEC):
            job()

    is_over = processes.Event()
    group = [processes.Process(target=repeat, args=(job,), daemon=True) for job in jobs]
    for member in group:
        member.start()
    yield
    is_over.set()
    for member in group:
        member.join()
        assert member.exitcode == 0


def change_under_loan(file: File, is_stopped: bool) -> None:
    """One kernel reads without asking, and its daemon hears the recall or is stopped."""
    side, data = draw.randrange(2), draw.randbytes(100)
    history.append(f"{file.views[side].path} has a loan; stopped: {is_stopped}")
    for _ in range(4):
        file.read_all(file.views[side])
    os.kill(DAEMONS[side], signal.SIGSTOP if is_stopped else 0)
    waker = threading.Timer(0.1, os.kill, (DAEMONS[side], signal.SIGCONT))
    try:
        for fd in file.oracle, file.views[1 - side].writer:
            os.pwrite(fd, data, 0)
    finally:
        waker.start()
    file.read_all(file.views[side])
    waker.join()


def play_round(names: list[str], fault: str) -> None:
    time.sleep(QUIET_SEC)
    files = [File(name) for name in names]
    for file in files:
        file.do("reopen", 0)
        file.do("reopen", 1)
    change_under_loan(files[0], fault == "stop")
    steps = ["read", "read", "read_all", "write", "write", "store", "store", "store", "sync",
             "resize", "reopen", "lock"]
    for number in range(STEPS):
        if fault == "kill" and number == STEPS // 2:
            with open(f"{os.environ['CAPSTAN_ROOT']}/s{draw.choice((1, 2))}.pid") as pid:
                os.kill(int(pid.read()), signal.SIGKILL)
            steps.remove("lock")  # none is granted for 20 s
        draw.choice(files).do(draw.choice(steps), draw.randrange(2))
    for file in files:
        file.close()


def create(name: str, data: bytes) -> str:
    for top in ORACLE, MOUNTS[0]:
        with open(f"{top}/{SEED}.{name}", "wb") as file:
            file.write(data)
    return f"{SEED}.{name}"


def change_between_grants(name: str) -> None:
    """The reader has a new grant when it next reads, and neither size nor time tell of a change."""
    def read() -> None:
        for _ in range(3):  # a mount first makes itself known to each target
            time.sleep(0.1)
            os.stat(here)
        with open(here, "rb") as file, open(f"{ORACLE}/{name}", "rb") as oracle:
            assert file.read() == oracle.read(), "the pages have outlived their grant"

    there, here = (f"{mount}/{name}" for mount in MOUNTS)
    os.utime(there, (1, 1))
    read()
    read()
    time.sleep(0.1)  # until the mount has heard of the close
    looked_up = os.open(here, os.O_PATH)
    os.chmod(there, 0o700)
    assert os.fstat(looked_up).st_mode & 0o777 == 0o700, "a lookup's loan has outlived its grant"
    at, data = draw.randrange(os.stat(there).st_size - 8), draw.randbytes(8)
    for path in there, f"{ORACLE}/{name}":
        with open(path, "r+b") as writer:
            os.pwrite(writer.fileno(), data, at)
    os.utime(there, (1, 1))
    time.sleep(QUIET_SEC)
    read()
    os.close(looked_up)


def readers_beside_a_writer(name: str) -> None:
    """Whichever reply Linux keeps, each read has all records that were written before it."""
    def read() -> None:
        count = written.value
        data = os.pread(reader, SIZE_MAX, 0)
        assert data[0] >= count and data[1:].startswith(b"r" * 700 * count), (count, len(data))

    reader, written = os.open(f"{MOUNTS[1]}/{name}", os.O_RDONLY), processes.RawValue("i")
    with beside(read, read, lambda: os.fstat(reader)):
        with open(f"{MOUNTS[0]}/{name}", "r+b") as file:
            for count in range(1, RECORDS + 1):
                os.pwrite(file.fileno(), b"r" * 700, 700 * count - 699)
                os.pwrite(file.fileno(), bytes([count]), 0)
                written.value = count
                read()
    os.close(reader)


def main() -> None:
    names = [create(str(i), draw.randbytes(draw.randrange(1, SIZE_MAX))) for i in range(FILES)]
    log = create("log", b"\0")
    change_between_grants(create("resting", draw.randbytes(draw.randrange(100, SIZE_MAX // 2))))
    readers_beside_a_writer(log)
    faults = [("", "stop")[number % 2] for number in range(ROUNDS)]
    for fault in faults + ["kill"] * ("TAKEOVER" in os.environ):
        watched[:] = [f"{top}/{name}" for top in MOUNTS for name in names if draw.random() < 0.3]
        print(f"a round with the fault '{fault}', and stat on {watched}", flush=True)
        with beside(lambda: [os.stat(path) for path in watched]):
            play_round(names, fault)


try:
    main()
except (AssertionError, OSError):
    last = os.path.basename(history[-1].split()[0]).rstrip(",") if history else ""
    print(*[line for line in history if last in line][-25:], sep="\n")
    raise
