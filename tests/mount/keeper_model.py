# SPDX-License-Identifier: BSD-3-Clause
"""Programs run on two mounts, while their daemons are killed or upgraded at random moments.

Usage: keeper_model.py SEED KILLS UPGRADES MOUNT MOUNT [COMMAND...]

Each program knows what a local file system would give, and any error fails the test. COMMAND runs
again and again beside them. The pause is the longest time that one step of a program has taken.
"""
from __future__ import annotations

import ctypes
import errno
import fcntl
import multiprocessing
import os
import random
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

SEED, KILLS, UPGRADES = (int(word) for word in sys.argv[1:4])
MOUNTS, COMMAND = sys.argv[4:6], sys.argv[6:]
AT_FDCWD, RENAME_EXCHANGE = -100, 2
libc = ctypes.CDLL(None, use_errno=True)
processes = multiprocessing.get_context("fork")
Steps = Iterator[None]


def change_names(rank: int) -> Steps:
    """A change that took effect twice would fail, or undo itself."""
    os.mkdir(f"names{rank}")
    os.chdir(f"names{rank}")
    for name in "left", "right":
        os.symlink(name, name)
    for turn in range(1, sys.maxsize):
        os.mkdir("dir")
        fd = os.open("dir/new", os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o400)
        os.write(fd, b"%d" % turn)
        yield
        os.link("dir/new", "link")
        os.rename("dir/new", "moved")
        assert os.fstat(fd).st_nlink == 2
        yield
        os.setxattr("dir", "user.mark", b"", os.XATTR_CREATE)
        os.removexattr("dir", "user.mark")
        os.mkfifo("dir/fifo")
        os.symlink("fifo", "dir/symlink")
        yield
        assert libc.renameat2(AT_FDCWD, b"left", AT_FDCWD, b"right", RENAME_EXCHANGE) == 0
        assert os.readlink("left") == ("left", "right")[turn % 2]
        yield
        for name in "link", "moved", "dir/fifo", "dir/symlink":
            os.unlink(name)
        os.rmdir("dir")
        assert sorted(os.listdir()) == ["left", "right"] and os.pread(fd, 99, 0) == b"%d" % turn
        os.close(fd)
        yield


def append(rank: int) -> Steps:
    """Both nodes append the same record, so that only their count tells of a loss."""
    fd = os.open("log", os.O_WRONLY | os.O_APPEND)
    while True:
        assert os.write(fd, b"a record\n") == 9
        yield


def count_under_lock(rank: int) -> Steps:
    fd = os.open("counter", os.O_RDWR)
    while True:
        fcntl.lockf(fd, fcntl.LOCK_EX)
        os.pwrite(fd, b"%12d" % (int(os.pread(fd, 12, 0)) + 1), 0)
        fcntl.lockf(fd, fcntl.LOCK_UN)
        yield


def hold_lock(rank: int) -> Steps:
    held = os.open(f"held{rank}", os.O_RDWR | os.O_CREAT)
    fcntl.flock(held, fcntl.LOCK_EX)
    other = os.open(f"{MOUNTS[1 - rank]}/{SEED}/held{rank}", os.O_RDWR)
    while True:
        try:
            fcntl.flock(other, fcntl.LOCK_SH | fcntl.LOCK_NB)
            raise AssertionError("two nodes have one lock")
        except OSError as error:
            assert error.errno == errno.EAGAIN
        os.pwrite(held, b"x", 0)
        yield


def transact(rank: int) -> Steps:
    base = sqlite3.connect(f"base{rank}", isolation_level=None)
    base.execute("CREATE TABLE rows (number, filling)")
    for number in range(sys.maxsize):
        assert base.execute("SELECT count(*) FROM rows").fetchone()[0] == number
        base.execute("INSERT INTO rows VALUES (?, randomblob(900))", (number,))
        assert number % 50 or base.execute("PRAGMA integrity_check").fetchone()[0] == "ok"
        yield


def save_and_load(rank: int) -> Steps:
    """As a training loop does. With --close-to-open, the writes are buffered."""
    draw = random.Random(SEED + rank)
    while True:
        data = draw.randbytes(draw.choice((50_000, 1_500_000)))
        with open(f"saving{rank}", "wb", 0) as file:
            for at in range(0, len(data), 40_000):
                file.write(data[at:at + 40_000])
                yield
        os.rename(f"saving{rank}", f"saved{rank}")
        yield
        with open(f"{draw.choice(MOUNTS)}/{SEED}/saved{rank}", "rb") as saved:
            assert saved.read() == data
        yield


def run_command(rank: int) -> Steps:
    while True:
        subprocess.run(COMMAND, check=True)
        yield


class Program:
    def __init__(self, steps: Callable[[int], Steps], rank: int) -> None:
        self.name = steps.__name__
        self.count, self.pause = processes.Value("q"), processes.Value("d")
        self.process = processes.Process(target=self.run, args=(steps, rank), daemon=True)
        self.process.start()

    def run(self, steps: Callable[[int], Steps], rank: int) -> None:
        os.chdir(f"{MOUNTS[rank]}/{SEED}")
        began = time.monotonic()
        for _ in steps(rank):
            self.count.value += 1
            self.pause.value = max(self.pause.value, time.monotonic() - began)
            if is_over.wait(0.002):
                return
            began = time.monotonic()


def daemon_of(mount: str) -> int:
    """Wait for one, which may not serve yet."""
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        for pid in subprocess.run(["pgrep", "-nf", f"capstan-fuse .*{mount}$"],
                                  stdout=subprocess.PIPE).stdout.split():
            return int(pid)
        time.sleep(0.01)
    raise AssertionError(f"{mount} has no daemon")


def disturb(programs: list[Program]) -> None:
    """Most kills come when all programs have gone on, and some while the last restart runs."""
    draw, acts = random.Random(SEED), ["kill"] * KILLS + ["upgrade"] * UPGRADES
    draw.shuffle(acts)
    for act in acts:
        mount, counts = draw.choice(MOUNTS), [program.count.value for program in programs]
        deadline = time.monotonic() + 300
        while act == "upgrade" or draw.random() > 0.002:
            assert all(program.process.is_alive() for program in programs), "a program has failed"
            waiting = [program.name for program, count in zip(programs, counts)
                       if program.count.value == count and program.name != "run_command"]
            if not waiting:
                break
            assert time.monotonic() < deadline, f"these hang: {waiting}"
            time.sleep(0.005)
        time.sleep(draw.random() / 10)
        if act == "kill":
            os.kill(daemon_of(mount), signal.SIGKILL)
        else:
            subprocess.run(["capstan", "mount", "--upgrade", mount], check=True)


def total(programs: list[Program], name: str) -> int:
    return sum(program.count.value for program in programs if program.name == name)


def main() -> None:
    top = f"{MOUNTS[0]}/{SEED}"
    os.mkdir(top)
    for name, data in ("log", b""), ("counter", b"%12d" % 0):
        with open(f"{top}/{name}", "wb") as file:
            file.write(data)
    programs = [Program(steps, rank) for rank in range(2) for steps in (
        change_names, append, count_under_lock, hold_lock, transact, save_and_load)]
    programs += [Program(run_command, 0)] if COMMAND else []
    disturb(programs)
    is_over.set()
    for program in programs:
        program.process.join()
        print(f"{program.name}: {program.count.value} steps, at most {program.pause.value:.2f} s")
    assert not any(program.process.exitcode for program in programs), "a program has failed"
    with open(f"{top}/log", "rb") as log, open(f"{top}/counter", "rb") as counter:
        records, count = log.read(), int(counter.read())
    appends = total(programs, "append")
    assert records == b"a record\n" * appends, (len(records) / 9, appends)
    assert count == total(programs, "count_under_lock"), count


is_over = processes.Event()
main()
