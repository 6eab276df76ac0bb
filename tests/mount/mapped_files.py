# SPDX-License-Identifier: BSD-3-Clause
"""For test_mappings.sh: mapped_files.py WAY MOUNT DAEMON_PID MOUNT DAEMON_PID."""
from __future__ import annotations

import concurrent.futures
import ctypes
import fcntl
import json
import mmap
import os
import pathlib
import random
import subprocess
import sys
import threading
import time

MIB = 1 << 20
WAY, MOUNTS, DAEMONS = sys.argv[1], sys.argv[2::2], sys.argv[3::2]


def paths(name: str) -> list[pathlib.Path]:
    return [pathlib.Path(mount, f"{WAY}.{name}") for mount in MOUNTS]


def mapped(path: pathlib.Path) -> mmap.mmap:
    with path.open("r+b") as file:
        return mmap.mmap(file.fileno(), 0)


def sent() -> int:
    status = json.loads(subprocess.check_output(["capstan", "status", "--json"]))
    return sum(target["bytes_sent"] for target in status["targets"])


def daemon_count(file: str, name: str) -> int:
    words = pathlib.Path(f"/proc/{DAEMONS[1]}/{file}").read_text().split()
    return int(words[words.index(name + ":") + 1])


def memory_kib() -> int:
    return daemon_count("status", "RssAnon") + daemon_count("status", "RssShmem")


def a_file_is_fetched_once() -> None:
    (here, there), data = paths("weights"), os.urandom(2 * MIB)
    here.write_bytes(data)
    libc = ctypes.CDLL(None)
    libc.mmap.restype = ctypes.c_void_p
    with there.open("rb") as file:  # locked pages are not reclaimed, but a mount can drop them
        first = ctypes.c_void_p(libc.mmap(None, len(data), mmap.PROT_READ, mmap.MAP_PRIVATE,
                                          file.fileno(), ctypes.c_long(0)))
    libc.mlock(first, len(data))
    assert ctypes.string_at(first, len(data)) == data
    before = sent()
    for _ in range(4):
        with there.open("rb") as file:
            assert mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY)[:] == data == file.read()
    assert sent() - before < len(data) // 2


def an_array_is_fetched_once() -> None:
    """As numpy.memmap does by default, each epoch maps it for writing too."""
    (here, there), data = paths("epochs"), os.urandom(4 * MIB)
    here.write_bytes(data)
    before = sent()
    for _ in range(3):
        with mapped(there) as array:
            assert array[:] == data
    assert sent() - before < 2 * len(data)


def own_changes_drop_no_page() -> None:
    here = paths("own")[0]
    with here.open("w+b", 0) as file:
        file.truncate(4 * MIB)
        with mmap.mmap(file.fileno(), 0) as array:
            array[:] = b"1" * len(array)
            before = sent()
            for act in (array.flush, lambda: file.write(b"1"), here.stat,
                        lambda: mapped(here).close(),
                        lambda: fcntl.flock(file, fcntl.LOCK_EX), lambda: file.read(1),
                        lambda: fcntl.flock(file, fcntl.LOCK_UN)) * 2:
                array[-1] ^= 1
                act()
                assert array.find(b"2", 0) < 0
            assert sent() - before < len(array) // 2


def a_seek_finds_a_smaller_size() -> None:
    for mode in "rb", "r+b":
        here, there = paths(f"shrunk{mode}")
        here.write_bytes(b"x" * 300_000)
        with there.open(mode, 0) as file:
            for size in 200_000, 1000:
                assert file.seek(0) == 0 and file.read(100) == b"x" * 100
                os.truncate(here, size)
                assert file.seek(0, os.SEEK_END) == size and file.seek(0) == 0
                assert file.read() == b"x" * size


def more_opens_than_workers_wait_for_the_kernel() -> None:
    """Each of them finds another node's change in pages that must be written first."""
    (here, there), barrier = paths("crowded"), threading.Barrier(600)
    here.write_bytes(bytes(MIB))

    def visit() -> None:
        barrier.wait()
        here.open("rb").close()

    with mapped(here) as ours, mapped(there) as theirs:
        ours[::2], theirs[1::2] = b"a" * (MIB // 2), b"b" * (MIB // 2)
        theirs.flush()
        with concurrent.futures.ThreadPoolExecutor(barrier.parties) as pool:
            for done in [pool.submit(visit) for _ in range(barrier.parties)]:
                done.result()
        assert ours[:] == b"ab" * (MIB // 2)


def cached_reads_do_not_reach_the_daemon() -> None:
    """That begins with the grant, and needs a machine that is not too busy. A write ends it."""
    deadline = time.monotonic() + 300
    with paths("weights")[1].open("rb") as file, paths("weights")[0].open("r+b", 0) as other:
        while time.monotonic() < deadline:
            before = daemon_count("io", "syscw")
            for at in range(100):
                os.pread(file.fileno(), 1, at)
            if daemon_count("io", "syscw") - before < 10:
                other.write(b"recalled")
                assert os.pread(file.fileno(), 8, 0) == b"recalled"
                return
            time.sleep(0.2)
    raise AssertionError("each read asks the daemon")


def nodes_share_the_bytes_of_a_page() -> None:
    """The extents are too many, and too irregular, for one request."""
    owners = bytes(random.Random(1).choices((1, 2), k=100_001))
    paths("bytes")[0].write_bytes(b"." * len(owners))
    nodes = [mapped(path) for path in paths("bytes")]
    for at, owner in enumerate(owners):
        nodes[owner - 1][at] = owner
    for node in nodes:
        node.close()
    assert [path.read_bytes() for path in paths("bytes")] == [owners] * 2


def growth_spares_another_nodes_bytes() -> None:
    """They lie in a dirty page, behind the end that its kernel knows."""
    for number, grow in enumerate((lambda fd: os.ftruncate(fd, 300), os.fstat,
                                   lambda fd: os.pwrite(fd, b"x", 9000),
                                   lambda fd: os.posix_fallocate(fd, 0, 300)) * 2):
        here, there = paths(f"grown{number}")
        there.write_bytes(b"." * 100)
        with here.open("r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
            with there.open("ab") as other:
                other.write(b"t" * 100)
            pages[0] = 0
            if number >= 4:
                pages.flush()
            pages[1] = 0
            grow(file.fileno())
            pages[99] = 0
        assert there.read_bytes()[:200] == b"\0\0" + b"." * 97 + b"\0" + b"t" * 100, number


def twins_are_bounded() -> None:
    """One node changes a few pages of an array that is several times the bound, and reads all."""
    (here, there), data = paths("array"), bytearray(b"." * 48 * MIB)
    here.write_bytes(data)
    with mapped(there) as array, here.open("r+b", 0) as other:
        for at in range(0, len(data), MIB // 4):
            if at == 12 * MIB:
                before_kib = memory_kib()
            assert array[at:at + MIB // 4] == data[at:at + MIB // 4]
            array[at] = data[at] = 1
            data[at + 1] = os.pwrite(other.fileno(), b"\1", at + 1)
        growth_kib = memory_kib() - before_kib
    print(f"the daemon has grown by {growth_kib} KiB")
    is_sanitized = "san.so" in pathlib.Path(f"/proc/{DAEMONS[1]}/maps").read_text()
    assert here.read_bytes() == data and (growth_kib < 30 << 10 or is_sanitized)


a_file_is_fetched_once()
an_array_is_fetched_once()
own_changes_drop_no_page()
a_seek_finds_a_smaller_size()
nodes_share_the_bytes_of_a_page()
growth_spares_another_nodes_bytes()
if WAY == "default":
    cached_reads_do_not_reach_the_daemon()
    more_opens_than_workers_wait_for_the_kernel()
    twins_are_bounded()
