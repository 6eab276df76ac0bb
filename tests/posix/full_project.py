# SPDX-License-Identifier: BSD-3-Clause
"""Fills a project at a random moment of each usual way of saving a file.

    full_project.py CAPSTAN PRELOAD WORK SEED ROUNDS

A way is a generator that yields wherever the project may fill. A write that has returned must
be kept, also if the program ignores the result of close(2), as shells do. What takes no new
room must succeed, and what does must hear of the limit. Another client reads the result.
"""
from __future__ import annotations

import contextlib
import errno
import itertools
import mmap
import os
import random
import sqlite3
import subprocess
import sys
from typing import Callable, Iterator

CAPSTAN, PRELOAD, WORK = sys.argv[1:4]
SEED, ROUNDS = map(int, sys.argv[4:6])
rng = random.Random(SEED)
Steps = Iterator[None]


def run(*command: str, data: bytes = b"") -> bytes:
    """Runs as root."""
    user = os.geteuid()
    os.seteuid(0)
    done = subprocess.run(command, input=data, capture_output=True)
    os.seteuid(user)
    if b"Disk quota exceeded" in done.stderr and done.returncode != 0:
        raise OSError(errno.EDQUOT, done.stderr.decode())
    assert done.returncode == 0, done
    return done.stdout


def some_bytes() -> bytes:
    return rng.randbytes(rng.randint(1, rng.choice([100, 9000, 200000])))


class File:
    def __init__(self, mount: str, name: str) -> None:
        self.name, self.path = f"/p/{name}", f"{WORK}/{mount}/p/{name}"
        self.kept = bytearray(some_bytes())  # the file's bytes, by the calls that have returned
        self.is_full = self.has_heard = self.is_torn = False
        with open(self.path, "wb") as file:
            file.write(self.kept)

    @contextlib.contextmanager
    def opened(self, flags: int) -> Iterator[int]:
        fd = os.open(self.path, flags)
        try:
            yield fd
        finally:
            try:
                os.close(fd)
            except OSError as error:
                self.has_heard = error.errno == errno.EDQUOT

    def write(self, fd: int, at: int, data: bytes) -> None:
        self.is_torn = True  # a write that fails may leave some bytes behind the kept ones
        while data:
            done = os.pwrite(fd, data, at)
            self.kept[at:at + done] = data[:done]
            at, data = at + done, data[done:]
        self.is_torn = False

    def grow(self, fd: int) -> None:
        self.kept += bytes(300000)
        os.ftruncate(fd, len(self.kept))


def overwrite(file: File) -> Steps:
    with file.opened(os.O_RDWR) as fd:
        for _ in range(3):
            yield
            at = rng.randrange(len(file.kept))
            file.write(fd, at, some_bytes()[:len(file.kept) - at])
        os.fsync(fd)


def preallocated(file: File) -> Steps:
    with file.opened(os.O_RDWR) as fd:
        os.posix_fallocate(fd, 0, len(file.kept) + 200000)
        file.kept += bytes(200000)
    yield from overwrite(file)


def before_hole(file: File) -> Steps:
    with file.opened(os.O_RDWR) as fd:
        data = rng.randbytes(len(file.kept))
        file.grow(fd)
        yield
        file.write(fd, 0, data)


def mapped(file: File) -> Steps:
    with file.opened(os.O_RDWR) as fd:
        file.grow(fd)
        yield
        pages = mmap.mmap(fd, 0)
    with pages:
        for _ in range(2):
            data = some_bytes()
            at = rng.randint(0, len(pages) - len(data))
            pages[at:at + len(data)] = file.kept[at:at + len(data)] = data
            yield


def editor(file: File) -> Steps:
    """As vim saves a text that has not grown."""
    with file.opened(os.O_WRONLY) as fd:
        data = some_bytes()[:len(file.kept)]
        yield
        os.ftruncate(fd, 0)
        file.kept.clear()
        file.write(fd, 0, data)


def extend(file: File, flags: int = 0) -> Steps:
    yield
    with file.opened(os.O_WRONLY | flags) as fd:
        if flags & os.O_TRUNC:
            assert not file.is_full, "emptied in a full project"
            file.kept.clear()
        for _ in range(2):
            yield
            file.write(fd, len(file.kept), some_bytes())


def append(file: File) -> Steps:
    return extend(file, os.O_APPEND)


def redirect(file: File) -> Steps:
    return extend(file, os.O_TRUNC)


def into_hole(file: File) -> Steps:
    with file.opened(os.O_RDWR) as fd:
        file.grow(fd)
        yield
        file.write(fd, len(file.kept) - 1, b"x")


def rename(file: File) -> Steps:
    data = some_bytes()
    yield
    with open(file.path + ".new", "wb") as new:
        yield
        new.write(data)
    yield
    os.rename(file.path + ".new", file.path)
    file.kept[:] = data


def put(file: File) -> Steps:
    data = some_bytes()
    yield
    run(CAPSTAN, "put", "-", file.name, data=data)
    file.kept[:] = data


def preloaded(file: File) -> Steps:
    data = some_bytes()
    yield
    run("env", "LD_PRELOAD=" + PRELOAD, "dd", "bs=1M", "of=/capstan" + file.name, data=data)
    file.kept[:] = data


def database(file: File) -> Steps:
    rows = [("old" * 300,)] * 30
    with contextlib.closing(sqlite3.connect(file.path + ".db")) as db:
        db.execute("pragma cache_size = 5")
        db.execute("pragma journal_mode = " + rng.choice(["delete", "truncate", "persist"]))
        db.execute("create table t (x)")
        db.executemany("insert into t values (?)", rows)
        db.commit()
        try:
            for _ in range(3):
                yield
                db.executemany("insert into t values (?)", rows)
                db.execute("update t set x = ?", ("new" * 300,))
            db.commit()
            rows = [("new" * 300,)] * 120
        except sqlite3.OperationalError:
            file.has_heard = True
            db.rollback()
    with contextlib.closing(sqlite3.connect(f"{WORK}/strict{file.name}.db")) as db:
        assert db.execute("select x from t").fetchall() == rows


WITHIN = [overwrite, preallocated, before_hole, mapped, editor]
GROWING: list[Callable[[File], Steps]] = [extend, append, redirect, into_hole, rename, put,
                                          preloaded, database]


def play(way: Callable[[File], Steps], file: File, moment: int) -> None:
    try:
        for step, _ in enumerate(way(file)):
            if step == moment:
                run(CAPSTAN, "quota", "set", "--directory", "/p", "--bytes", "1")
                file.is_full = True
    except OSError as error:
        if error.errno != errno.EDQUOT:
            raise
        file.has_heard = True
    found = run(CAPSTAN, "get", file.name, "-")
    assert (found[:len(file.kept)] if file.is_torn else found) == file.kept, "bytes are lost"
    if way in WITHIN or not file.is_full:
        assert not file.has_heard, "refused without need"
    elif moment == 0:
        assert file.has_heard, "the limit does not hold"
    if file.is_full:
        run(CAPSTAN, "quota", "remove", "--directory", "/p")


def main() -> None:
    os.mkdir(f"{WORK}/strict/p")
    os.chmod(f"{WORK}/strict/p", 0o777)
    File("strict", "ballast")
    cases = itertools.product(range(ROUNDS), ["strict", "buffered"], WITHIN + GROWING)
    for number, (turn, mount, way) in enumerate(cases):
        moment = rng.randrange(3) if turn > 0 else 0
        print(f"seed {SEED}: {way.__name__} on {mount}, full at step {moment}", flush=True)
        os.seteuid(2000 + number)  # a mount stops buffering for a user who has met a quota
        play(way, File(mount, str(number)), moment)
        os.seteuid(0)


main()
