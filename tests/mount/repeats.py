# SPDX-License-Identifier: BSD-3-Clause
"""A daemon dies at each step of a change, after another client has changed what it saw of that.

Usage: repeats.py WORK

WORK has the mounts "one", whose daemon stops as planted.c says, and "two". A sleep that misses its
moment only lets the test pass.
"""
from __future__ import annotations

import itertools
import mmap
import os
import signal
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import NamedTuple

WORK = sys.argv[1]
STRIPE, ACL = 64 << 10, "system.posix_acl_access"
pool = ThreadPoolExecutor(24)
names = (f"file{n}" for n in itertools.count())


class Effect(NamedTuple):
    """What a change does, and how the other client then changes the same thing."""
    is_seen: Callable[[str], bool]
    change: Callable[[str], object]
    is_kept: Callable[[str], bool]


def read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def write(path: str, data: bytes, at: int = 0, flags: int = os.O_WRONLY) -> None:
    fd = os.open(path, flags)
    assert os.pwrite(fd, data, at) == len(data)
    os.close(fd)


def store(path: str) -> None:
    with open(path, "r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
        pages[5:6] = b"1"
        os.fsync(file.fileno())  # pages.flush() would keep Python's lock


def ftruncate(path: str) -> None:
    with open(path, "r+b") as file:
        file.truncate(10)


def acl(user: int) -> bytes:
    entries = (1, 6, -1), (2, 4, user), (4, 4, -1), (16, 4, -1), (32, 4, -1)
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def byte(at: int) -> Effect:
    return Effect(lambda path: read(path)[at:at + 1] == b"1", lambda path: write(path, b"2", at),
                  lambda path: read(path)[at:at + 1] == b"2")


def size(wanted: int) -> Effect:
    """The later write reaches a column that the file has not used yet."""
    later = b"2" * 2 * STRIPE
    return Effect(lambda path: os.stat(path).st_size == wanted, lambda path: write(path, later),
                  lambda path: read(path) == later)


def start(change: Callable[[str], object], path: str, step: int) -> tuple[int, Future[object]]:
    """Run a change until its daemon stops. The process is 0 if the change has fewer steps."""
    os.stat(path)
    daemon = int(subprocess.check_output(["pgrep", "-nf", f"fuse .*{WORK}/one$"]))
    write(f"{WORK}/once", bytes(step), flags=os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    running = pool.submit(change, path)
    while not running.done():
        if b"State:\tT" in read(f"/proc/{daemon}/status"):
            return daemon, running
        time.sleep(0.01)
    running.result()
    os.unlink(f"{WORK}/once")
    return 0, running


def interrupt(change: Callable[[str], object], effects: tuple[Effect, ...], step: int) -> bool:
    """Return False if the change has fewer steps."""
    name = next(names)
    one, two = f"{WORK}/one/{name}", f"{WORK}/two/{name}"
    write(two, b"0" * 100, flags=os.O_WRONLY | os.O_CREAT)
    daemon, running = start(change, one, step)
    if daemon == 0:
        return False
    try:
        time.sleep(0.1)
        seen = [effect for effect in effects if effect.is_seen(two)]
        for effect in seen:
            effect.change(two)
    finally:
        os.kill(daemon, signal.SIGKILL)
    running.result()
    for effect, path in itertools.product(effects, (two, one)):
        assert effect.is_kept(path) if effect in seen else effect.is_seen(path), (path, step)
    return True


def play(name: str, change: Callable[[str], object], *effects: Effect) -> None:
    print(name, flush=True)
    steps = next(step for step in itertools.count() if not interrupt(change, effects, step))
    assert steps > 0, "the daemon does not stop"


def append(path: str, data: bytes) -> int:
    with open(path, "ab", buffering=0) as file:
        return os.writev(file.fileno(), [data]) if len(data) % 2 else file.write(data)


def interrupt_append(step: int) -> bool:
    """Another client waits for the lock of a long append, which must end short or stay whole."""
    name = next(names)
    one, two = f"{WORK}/one/{name}", f"{WORK}/two/{name}"
    append(two, b"0")
    daemon, running = start(lambda path: append(path, b"1" * (3 << 19)), one, step)
    if daemon == 0:
        return False
    other = pool.submit(append, two, b"2")
    time.sleep(0.1)
    os.kill(daemon, signal.SIGKILL)
    count = running.result()
    assert other.result() == 1 and isinstance(count, int)
    assert read(two) in (b"02" + b"1" * count, b"0" + b"1" * count + b"2"), (step, count)
    return True


def append_beside_others(nfiles: int, length: int) -> None:
    """Without a restart, long appends are whole while another client appends all the time."""
    files = [next(names) for _ in range(nfiles)]
    data = b"1" * length
    for name in files:
        append(f"{WORK}/two/{name}", b"0")
    writers = [pool.submit(append, f"{WORK}/one/{name}", data) for name in files]

    def disturb(name: str) -> None:
        with open(f"{WORK}/two/{name}", "ab", buffering=0) as file:
            while not all(writer.done() for writer in writers):
                file.write(b"2")

    list(pool.map(disturb, files))
    for name, writer in zip(files, writers):
        assert read(f"{WORK}/two/{name}").strip(b"02") == data[:writer.result()], name


if os.geteuid() == 0:  # or else the daemon may not see the length of a call
    print("appends", flush=True)
    append_beside_others(1, 70 << 20)
    append_beside_others(12, (5 << 20) + 1)
    assert next(step for step in itertools.count() if not interrupt_append(step)) > 2
play("write", lambda path: write(path, b"1", 5, os.O_RDWR), byte(5))
play("write in order", lambda path: write(path, b"11", STRIPE - 1), byte(STRIPE - 1), byte(STRIPE))
play("long write", lambda path: write(path, b"1" * 3 * STRIPE), byte(0), byte(STRIPE))
play("store", store, byte(5))
play("ftruncate", ftruncate, size(10))
play("truncate", lambda path: os.truncate(path, 10), size(10))
play("O_TRUNC", lambda path: os.close(os.open(path, os.O_WRONLY | os.O_TRUNC)), size(0))
play("chmod", lambda path: os.chmod(path, 0o611),
     Effect(lambda path: os.stat(path).st_mode & 0o777 == 0o611, lambda path: os.chmod(path, 0o622),
            lambda path: os.stat(path).st_mode & 0o777 == 0o622))
play("ACL", lambda path: os.setxattr(path, ACL, acl(1)),
     Effect(lambda path: ACL in os.listxattr(path), lambda path: os.setxattr(path, ACL, acl(2)),
            lambda path: os.getxattr(path, ACL) == acl(2)))
