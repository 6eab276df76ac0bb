# SPDX-License-Identifier: BSD-3-Clause
"""Sizes and pages of files that another node, or another process, changes meanwhile.

Usage: sizes.py MOUNT MOUNT [TEST...]
"""
from __future__ import annotations

import contextlib
import fcntl
import itertools
import mmap
import multiprocessing
import os
import random
import sys
import time
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path

ONE, TWO = MOUNTS = [Path(mount) for mount in sys.argv[1:3]]
ROWS, ROW, MIB = int(os.environ.get("ROWS", 4000)), 100, 1 << 20
processes = multiprocessing.get_context("fork")


def soon(holds: Callable[[], bool]) -> None:
    until = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < until, "the change never shows"
        time.sleep(0.02)


def together(work: Callable[[int], None], count: int) -> None:
    group = [processes.Process(target=work, args=(rank,)) for rank in range(count)]
    for member in group:
        member.start()
    for member in group:
        member.join()
    assert not any(member.exitcode for member in group)


@contextlib.contextmanager
def beside(*jobs: Callable[[int], object]) -> Iterator[None]:
    """Repeat each job in a process of its own, with the number of its turn."""
    def repeat(job: Callable[[int], object]) -> None:
        for turn in itertools.count(1):
            if is_over.wait(0.001):
                return
            job(turn)

    is_over = processes.Event()
    group = [processes.Process(target=repeat, args=(job,)) for job in jobs]
    for member in group:
        member.start()
    try:
        yield
    finally:
        is_over.set()
        for member in group:
            member.join()
    assert not any(member.exitcode for member in group)


def mapped(path: Path) -> mmap.mmap:
    with path.open("r+b") as file:
        return mmap.mmap(file.fileno(), 0)


def sent(fd: int) -> bytes:
    with open(os.memfd_create("sent"), "rb") as out:
        os.sendfile(out.fileno(), fd, 0, MIB)
        return os.pread(out.fileno(), MIB, 0)


class Sizes(unittest.TestCase):
    def test_sendfile_follows_another_node(self) -> None:
        (ONE / "sent").write_bytes(b"o" * 10000)
        with open(TWO / "sent", "rb") as file:
            self.assertEqual(sent(file.fileno()), b"o" * 10000)
            for data in b"n" * 10000, b"g" * 30000, b"s" * 5000:
                (ONE / "sent").write_bytes(data)
                soon(lambda: sent(file.fileno()) == data)

    def test_a_mapping_follows_another_node(self) -> None:
        (ONE / "flags").write_bytes(bytes(100))
        with mapped(ONE / "flags") as flags, open(TWO / "flags", "r+b", 0) as other:
            flags[1] = 1
            other.write(b"\1")
            soon(lambda: flags[0] == 1)
            flags[0] = 0
        self.assertEqual((TWO / "flags").read_bytes()[:2], b"\0\1")

    def test_an_append_learns_of_another_nodes(self) -> None:
        """RWF_APPEND writes at the kernel's size, and so shows it."""
        with open(ONE / "offsets", "wb", 0) as file:
            def has_followed() -> bool:
                with open(TWO / "offsets", "ab") as other:
                    other.write(b"t" * 100)
                    end = other.tell()
                time.sleep(0.2)
                os.pwritev(file.fileno(), [b"r"], 0, os.RWF_APPEND)
                return (TWO / "offsets").read_bytes()[end:] == b"r"

            soon(has_followed)

    def test_appends_through_the_cache_are_whole(self) -> None:
        def work(rank: int) -> None:
            fd = os.open(MOUNTS[rank] / "log", os.O_RDWR | os.O_APPEND * rank)
            fcntl.fcntl(fd, fcntl.F_SETFL, os.O_APPEND)
            for _ in range(300):
                os.write(fd, lines[rank])
            os.close(fd)

        lines = [b"a" * 298 + b"\n", b"b" * 298 + b"\n"]
        (ONE / "log").touch()
        together(work, 2)
        for mount in MOUNTS:
            self.assertEqual(sorted((mount / "log").read_bytes().splitlines(True)),
                             sorted(lines * 300))

    def test_a_seek_finds_the_end_beside_stats(self) -> None:
        (ONE / "table").write_bytes(b"x" * 300_000)
        with open(TWO / "table", "rb", 0) as file:
            with beside(*[lambda _: os.stat(TWO / "table")] * 2):
                for size in random.Random(1).choices(range(1000, 300_000), k=200):
                    os.pread(file.fileno(), 100, 0)
                    os.truncate(ONE / "table", size)
                    self.assertEqual(file.seek(0, os.SEEK_END), size)

    def test_a_file_that_only_shrinks_or_grows_shows_no_zeros(self) -> None:
        """Only the reader looks at it, or Linux could zero a page that the read is copying."""
        def change(turn: int) -> None:
            os.truncate(ONE / "shrinks", max(400_000 - 700 * turn, 1))
            with open(ONE / "grows", "ab") as file:
                file.write(b"x" * 4096)

        (ONE / "shrinks").write_bytes(b"x" * 400_000)
        (ONE / "grows").touch()
        fds = [os.open(TWO / name, os.O_RDONLY) for name in ("shrinks", "grows")]
        with beside(change):
            for fd in fds * 200:
                self.assertNotIn(0, os.pread(fd, MIB, 0))
        for fd in fds:
            os.close(fd)

    def test_two_nodes_read_into_one_array(self) -> None:
        """Their shards are still open for writing. Others view, stat and extend the array."""
        def work(rank: int) -> None:
            mount, rows = MOUNTS[rank % 2], range(rank, ROWS, 4)
            with open(mount / f"shard{rank}", "wb", 0) as writer:
                writer.write(bytes([rank + 1]) * ROW * len(rows))
                with open(writer.name, "rb", 0) as shard, mapped(mount / "array") as array:
                    for turn, row in enumerate(rows):
                        assert shard.readinto(memoryview(array)[row * ROW:][:ROW]) == ROW
                        if turn % 37 == rank:
                            array.flush()

        def view(turn: int) -> None:
            with open(MOUNTS[turn % 2] / "array", "rb") as file:
                mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ).close()

        with open(ONE / "array", "wb") as file:
            file.truncate(ROWS * ROW)
        with beside(view, lambda turn: os.stat(MOUNTS[turn % 2] / "array"),
                    lambda turn: os.truncate(ONE / "array", ROWS * ROW + 50 * turn)):
            together(work, 4)
        with open(TWO / "array", "rb") as file:
            self.assertEqual([row for row in range(ROWS)
                              if file.read(ROW) != bytes([row % 4 + 1]) * ROW], [])

    def test_growth_loses_no_direct_read_into_a_mapping(self) -> None:
        size, page = 1000 * mmap.PAGESIZE, mmap.PAGESIZE
        (ONE / "source").write_bytes(b"s" * page)
        with open(ONE / "direct", "wb") as file:
            file.truncate(size)
        source = os.open(ONE / "source", os.O_RDONLY | os.O_DIRECT)
        with mapped(ONE / "direct") as array:
            with beside(lambda turn: os.truncate(ONE / "direct", size + 1000 * turn)):
                for at in range(0, size, page):
                    self.assertEqual(os.preadv(source, [memoryview(array)[at:at + page]], 0), page)
        os.close(source)
        self.assertEqual((TWO / "direct").read_bytes().count(b"s"), size)

    def test_a_mapping_of_a_large_write_spares_another_nodes_bytes(self) -> None:
        """That write has left no twins."""
        with open(ONE / "large", "w+b", 0) as file, open(TWO / "large", "r+b", 0) as other:
            file.write(b"." * MIB)
            with mmap.mmap(file.fileno(), 0) as array:
                array[5000] = 1
                os.pwrite(other.fileno(), b"\2", 5001)
        self.assertEqual((TWO / "large").read_bytes()[4999:5003], b".\1\2.")

    @unittest.skipIf(os.geteuid() != 0, "other users need root")
    def test_a_write_clears_another_nodes_setuid_bit(self) -> None:
        (ONE / "program").touch()
        os.chmod(ONE / "program", 0o666)
        with open(TWO / "program", "wb", 0) as file:
            os.chmod(ONE / "program", 0o4755)
            os.seteuid(4711)
            try:
                file.write(b"x")
            finally:
                os.seteuid(0)
            self.assertEqual(os.stat(ONE / "program").st_mode & 0o7777, 0o755)

    def test_a_working_directory_follows_a_move(self) -> None:
        os.makedirs(ONE / "old/run/deep")
        os.makedirs(ONE / "new/place")
        (ONE / "new/place/config").touch()
        os.chdir(TWO / "old/run/deep")
        self.addCleanup(os.chdir, "/")
        os.rename(ONE / "old/run", ONE / "new/place/moved")
        soon(lambda: os.path.exists("../../config"))
        self.assertEqual(Path.cwd(), TWO.resolve() / "new/place/moved/deep")


unittest.main(argv=sys.argv[:1] + [f"Sizes.{name}" for name in sys.argv[3:]], verbosity=2)
