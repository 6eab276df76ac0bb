# SPDX-License-Identifier: BSD-3-Clause
"""Processes on two mounts work on one file at the same time, and on a local file as the oracle.

Usage: mappings_model.py FIRST_SEED SEEDS ORACLE MOUNT MOUNT

The file is a row of records with one owner each, whose borders lie within pages. So every order of
the steps must leave the oracle's bytes. Only a counter is shared, under a lock. Between the rounds
one process truncates the file, and all open it again.

Reads with O_DIRECT avoid what capstan-posix(7) lists as limits of Linux. They go into whole pages
of the reader's own record, and a seek follows a truncation.
"""
from __future__ import annotations

import faulthandler
import fcntl
import mmap
import multiprocessing
import multiprocessing.connection
import os
import random
import sys
import traceback
from multiprocessing.synchronize import Barrier
from threading import BrokenBarrierError

FIRST, SEEDS, ORACLE, MOUNTS = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3], sys.argv[4:]
PAGE, ROUNDS, STEPS, RECORDS, COUNTER = mmap.PAGESIZE, 3, 30, 24, 8
SOURCE = random.Random(0).randbytes(80 * PAGE)
processes = multiprocessing.get_context("fork")


class Plan:
    def __init__(self, seed: int) -> None:
        draw = random.Random(seed)
        self.seed, self.name = seed, f"model{seed}"
        self.nodes = draw.choice(([0, 0, 0], [0, 0, 1], [0, 0, 1, 1], [0, 1, 0, 1, 0]))
        sizes = draw.choice(((100, 700, 3 * PAGE), (100, 5000, 9 * PAGE, 70 * PAGE)))
        self.records, end = [], COUNTER
        for _ in range(RECORDS):
            self.records.append(range(end, end + draw.choice(sizes) + draw.randrange(50)))
            end = self.records[-1].stop
        self.sizes = [draw.randrange(COUNTER, end) for _ in range(ROUNDS)]
        self.lock = draw.choice((fcntl.flock, fcntl.lockf))


class Actor:
    def __init__(self, plan: Plan, rank: int) -> None:
        self.plan, self.draw = plan, random.Random(f"{plan.seed} {rank}")
        self.mount = MOUNTS[plan.nodes[rank]]
        self.path, self.records = f"{self.mount}/{plan.name}", plan.records[rank::len(plan.nodes)]
        self.oracle = os.open(f"{ORACLE}/{plan.name}", os.O_RDWR)
        self.fd, self.pages = os.open(self.path, os.O_RDWR), mmap.mmap(-1, 1)
        self.touches_end = self.draw.random() < 0.5  # each new mapping must have its last page
        self.counts = 0
        self.history: list[str] = []
        self.remap()

    def remap(self) -> None:
        """Map the size that fstat(2) gives."""
        self.pages, old = mmap.mmap(self.fd, 0), self.pages
        old.close()
        if self.touches_end:
            self.pages[-1:]

    def reopen(self) -> None:
        self.fd, old = os.open(self.path, os.O_RDWR), self.fd
        os.close(old)
        self.remap()

    def extent(self) -> range:
        """Draw bytes of an own record that exists, or of the next one."""
        reached = sum(record.start < len(self.pages) for record in self.records)
        record = self.draw.choice(self.records[:reached + 1])
        ends = [self.draw.choice((end, self.draw.choice(record)))
                for end in (record.start, record.stop - 1)]
        self.history[-1] += f" {min(ends)} to {max(ends)}"
        return range(min(ends), max(ends) + 1)

    def mapped_extent(self) -> range:
        extent = self.extent()
        if extent.stop > len(self.pages):
            for fd in self.fd, self.oracle:
                os.posix_fallocate(fd, extent.start, len(extent))
            self.remap()
        return extent

    def data(self, length: int) -> bytes:
        return bytes(length) if self.draw.random() < 0.2 else self.draw.randbytes(length)

    def expect(self, extent: range, got: bytes) -> None:
        """Others may extend the two files at different moments."""
        right = os.pread(self.oracle, len(extent), extent.start)
        compare(got.ljust(len(extent), b"\0"), right.ljust(len(extent), b"\0"), extent.start)

    def store(self) -> None:
        extent = self.mapped_extent()
        data = self.pages[extent.start:extent.stop] = self.data(len(extent))
        os.pwrite(self.oracle, data, extent.start)

    def load(self) -> None:
        extent = self.mapped_extent()
        self.expect(extent, self.pages[extent.start:extent.stop])

    def read_into(self, extent: range, path: str, flags: int) -> None:
        at = PAGE * self.draw.randrange(8)
        source = os.open(path, os.O_RDONLY | flags)
        with memoryview(self.pages) as view:
            assert os.preadv(source, [view[extent.start:extent.stop]], at) == len(extent)
        os.close(source)
        os.pwrite(self.oracle, SOURCE[at:at + len(extent)], extent.start)
        self.expect(extent, self.pages[extent.start:extent.stop])

    def read_into_mapping(self) -> None:
        self.read_into(self.mapped_extent(), f"{self.mount}/source", 0)

    def read_directly_into_mapping(self) -> None:
        extent = self.mapped_extent()
        whole = range(-(-extent.start // PAGE) * PAGE, extent.stop // PAGE * PAGE)
        if whole:
            self.read_into(whole, f"{self.draw.choice((self.mount, ORACLE))}/source", os.O_DIRECT)

    def write(self) -> None:
        extent = self.extent()
        data, other = self.data(len(extent)), os.open(self.path, os.O_WRONLY)
        for fd in self.draw.choice((self.fd, other)), self.oracle:
            assert os.pwrite(fd, data, extent.start) == len(data)
        os.close(other)

    def read(self) -> None:
        extent = self.extent()
        self.expect(extent, os.pread(self.fd, len(extent), extent.start))

    def map_for_reading(self) -> None:
        extent = self.mapped_extent()
        with open(self.path, "rb") as file:
            with mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as pages:
                self.expect(extent, pages[extent.start:extent.stop])

    def sync(self) -> None:
        self.pages.flush()

    def ask_size(self) -> None:
        for size in os.stat(self.path).st_size, os.lseek(self.fd, 0, os.SEEK_END):
            assert size >= len(self.pages), (size, len(self.pages))

    def count(self) -> None:
        self.plan.lock(self.fd, fcntl.LOCK_EX)
        value = (int.from_bytes(self.pages[:COUNTER], "little") + 1).to_bytes(COUNTER, "little")
        self.pages[:COUNTER] = value
        self.plan.lock(self.fd, fcntl.LOCK_UN)
        self.counts += 1

    def end_round(self, rank: int, size: int, barrier: Barrier) -> None:
        self.history.append("the end of a round")
        self.sync()
        self.plan.lock(self.oracle, fcntl.LOCK_EX)
        total = int.from_bytes(os.pread(self.oracle, COUNTER, 0), "little") + self.counts
        os.pwrite(self.oracle, total.to_bytes(COUNTER, "little"), 0)
        self.plan.lock(self.oracle, fcntl.LOCK_UN)
        self.counts = 0
        barrier.wait()
        right = os.pread(self.oracle, 1 << 30, 0)
        compare(os.pread(self.fd, len(right) + PAGE, 0), right, 0)
        self.reopen()
        compare(self.pages[:], right, 0)
        barrier.wait()
        if rank == size % len(self.plan.nodes):
            for fd in self.fd, self.oracle:
                os.ftruncate(fd, size)
        barrier.wait()
        self.history.append(f"truncated to {size}")
        self.reopen()
        assert len(self.pages) == size, len(self.pages)
        barrier.wait()
        self.plan.lock(self.oracle, fcntl.LOCK_EX)
        assert os.lseek(self.fd, 0, os.SEEK_END) == size
        self.plan.lock(self.oracle, fcntl.LOCK_UN)
        barrier.wait()


def compare(got: bytes, right: bytes, at: int) -> None:
    assert len(got) == len(right), f"{len(got)} bytes instead of {len(right)}"
    if got != right:
        wrong = [i for i, (one, other) in enumerate(zip(got, right)) if one != other]
        raise AssertionError(f"{len(wrong)} wrong bytes from {at + wrong[0]} to {at + wrong[-1]}: "
                             f"{got[wrong[0]:][:8].hex()} for {right[wrong[0]:][:8].hex()}")


def act(plan: Plan, rank: int, barrier: Barrier) -> None:
    actor = Actor(plan, rank)
    steps = ["store", "store", "load", "read_into_mapping", "read_directly_into_mapping",
             "read_directly_into_mapping", "write", "read", "map_for_reading", "sync", "ask_size",
             "remap", "reopen", "count"]
    try:
        actor.count()
        for size in plan.sizes:
            for step in actor.draw.choices(steps, k=STEPS):
                actor.history.append(step)
                getattr(actor, step)()
            actor.end_round(rank, size, barrier)
    except BrokenBarrierError:
        sys.exit(1)
    except (AssertionError, OSError):
        barrier.abort()
        sys.exit(f"rank {rank} of {plan.nodes}: {actor.history[-12:]}\n{traceback.format_exc()}")


def play(plan: Plan) -> bool:
    for top in ORACLE, MOUNTS[plan.seed % 2]:
        with open(f"{top}/{plan.name}", "wb") as file:
            file.write(bytes(COUNTER) + SOURCE[:plan.records[3].stop])
    barrier = processes.Barrier(len(plan.nodes), timeout=300)
    group = [processes.Process(target=act, args=(plan, rank, barrier))
             for rank in range(len(plan.nodes))]
    for member in group:
        member.start()
    running = {member.sentinel: member for member in group}
    while running:
        member = running.pop(multiprocessing.connection.wait(list(running))[0])
        member.join()
        if (member.exitcode or 0) < 0:
            print(f"a process has died of signal {-(member.exitcode or 0)}")
            barrier.abort()
    for top in ORACLE, MOUNTS[0]:
        os.unlink(f"{top}/{plan.name}")
    return not any(member.exitcode for member in group)


def main() -> None:
    faulthandler.enable()
    for seed in range(FIRST, FIRST + SEEDS):
        if seed == FIRST or seed % 2:  # a mount does not cache a file that has just changed
            for top in ORACLE, MOUNTS[seed // 2 % 2]:
                with open(f"{top}/source", "wb") as file:
                    file.write(SOURCE)
        if not play(Plan(seed)):
            sys.exit(f"the model has failed with CAPSTAN_SEED={seed}")


main()
