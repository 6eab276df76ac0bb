# SPDX-License-Identifier: BSD-3-Clause
"""A write extends a file within its last page, while Linux writes that page back.

Usage: extending_write.py MOUNT CAPSTAN

Linux 6.17 then zeroes the write's bytes, in the page and in a request that the daemon has yet to
read. The daemon must be slow, as planted.c makes it. A sleep that misses its moment only lets the
test pass.
"""
from __future__ import annotations

import ctypes
import errno
import mmap
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable

MOUNT, CAPSTAN = sys.argv[1:]
HEAD, SYNC_FILE_RANGE_WRITE = b"h" * (mmap.PAGESIZE + 100), 2
libc = ctypes.CDLL(None)


def play(name: str, write: Callable[[int], object], tail: bytes, stores_again: bool) -> None:
    fd = os.open(f"{MOUNT}/{name}", os.O_RDWR | os.O_CREAT | os.O_EXCL)
    os.write(fd, HEAD)
    pages = mmap.mmap(fd, 0)
    pages[-1:] = b"s"
    writer = threading.Thread(target=write, args=(fd,))
    # A read into the mapping faults without Python's lock. It holds the page during the write-back.
    source = os.memfd_create("source")
    os.write(source, b"s")
    storer = threading.Thread(target=os.preadv, args=(source, [memoryview(pages)[-1:]], 0))
    writer.start()
    time.sleep(0.06)  # the write is its second request
    libc.sync_file_range(fd, ctypes.c_int64(0), ctypes.c_int64(0), SYNC_FILE_RANGE_WRITE)
    if stores_again:
        storer.start()
    writer.join()
    right = HEAD[:-1] + b"s" + tail
    assert os.pread(fd, 1 << 20, 0) == right, f"{name}: the mount has other bytes"
    if stores_again:
        storer.join()
    pages.flush()
    stored = subprocess.check_output([CAPSTAN, "get", f"/{name}", "-"])
    assert stored == right, f"{name}: the servers have other bytes"


def copy_zeros_after_a_write_back() -> None:
    """The daemon cannot see the buffer of a copy, and must not take its zeros for Linux's."""
    fd = os.open(f"{MOUNT}/copied", os.O_RDWR | os.O_CREAT | os.O_EXCL)
    os.write(fd, HEAD)
    pages = mmap.mmap(fd, 0)
    pages[-1:] = b"s"
    pages.flush()
    zeros = os.memfd_create("zeros")
    os.write(zeros, bytes(9))
    assert os.sendfile(fd, zeros, 0, 9) == 9


def copy_until_it_works(fd: int) -> None:
    """Beside a write-back, zeros look like Linux's. A refused copy must have stored nothing."""
    source = os.memfd_create("zeros")
    os.write(source, bytes(4))
    try:
        os.sendfile(fd, source, 0, 4)
    except OSError as error:
        assert error.errno == errno.EIO
        if len(subprocess.check_output([CAPSTAN, "get", "/refused", "-"])) == len(HEAD):
            os.write(fd, bytes(4))
        else:
            os.write(fd, b"stored")  # play() notices that, but no exception of this thread


copy_zeros_after_a_write_back()
play("refused", copy_until_it_works, bytes(4), False)
LONG = bytes(range(256)) * 40
for again in False, True:
    play(f"write{again}", lambda fd: os.write(fd, b"tail"), b"tail", again)
    play(f"gap{again}", lambda fd: os.pwrite(fd, LONG, len(HEAD) + 9), bytes(9) + LONG, again)
    play(f"zeros{again}", lambda fd: os.write(fd, bytes(9)), bytes(9), again)
    play(f"writev{again}", lambda fd: os.writev(fd, [b"ta", b"", b"il"]), b"tail", again)
    play(f"across{again}", lambda fd: os.pwritev(fd, [b"s", b"ta", b"il"], len(HEAD) - 1), b"tail",
         again)
