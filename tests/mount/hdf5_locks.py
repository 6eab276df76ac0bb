# SPDX-License-Identifier: BSD-3-Clause
"""HDF5's own locks on mounts. It takes a flock(2) whenever it opens a file.

    hdf5_locks.py CHECK CAPSTAN MOUNT...

CHECK names a function of this file. CAPSTAN is the command, whose environment names the cluster.
"""
import errno
import fcntl
import json
import mmap
import os
import signal
import subprocess
import sys
import time
from typing import Callable

import h5py
import numpy

CAPSTAN = sys.argv[2]
ROWS, WIDTH = 4096, 256
LEASE_SECONDS = 15  # at the mount; servers keep a lock for 20 s


def capstan(*words: str) -> bytes:
    return subprocess.check_output([CAPSTAN, *words])


def make(path: str, value: int = 1) -> None:
    with h5py.File(path, "w") as file:
        file["rows"] = numpy.full((ROWS, WIDTH), value, "i4")


def bytes_sent(job: Callable[[], object], counter: str = "bytes_sent") -> int:
    def sent() -> int:
        return sum(target[counter]
                   for target in json.loads(capstan("status", "--json"))["targets"])

    before = sent()
    job()
    return sent() - before


def cache(cached: str, other: str) -> None:
    """An open keeps the pages of an unchanged file, and a lock drops those of a changed one."""
    def epoch() -> None:
        with h5py.File(f"{cached}/cached.h5", "r") as file:
            assert (file["rows"][...] == 1).all()

    make(f"{other}/cached.h5")
    assert bytes_sent(epoch) >= ROWS * WIDTH * 4
    assert bytes_sent(epoch) < ROWS * WIDTH
    held = os.open(f"{cached}/cached.h5", os.O_RDONLY)
    for value, offset in enumerate((100000, 3 << 20), 2):  # on either column
        os.pread(held, 1, offset)
        with open(f"{other}/cached.h5", "r+b") as file:
            os.pwrite(file.fileno(), bytes([value]), offset)
        fcntl.flock(held, fcntl.LOCK_SH)
        assert os.pread(held, 1, offset) == bytes([value])
        fcntl.flock(held, fcntl.LOCK_UN)


def small_files(mount: str, other: str) -> None:
    """An epoch over cached files costs their locks alone, and still sees another mount's write.
    A busy machine can let grants end, so the best of some epochs counts."""
    values = list(range(50))

    def make_small(number: int) -> None:
        with h5py.File(f"{other}/small{number}.h5", "w") as file:
            file["sample"] = numpy.full(32768, values[number], "u1")

    def epoch() -> None:
        for number, value in enumerate(values):
            with h5py.File(f"{mount}/small{number}.h5", "r") as file:
                assert (file["sample"][:] == value).all()

    for number in values:
        make_small(number)
    assert any(bytes_sent(epoch) < 32768 for _ in range(50))
    asking = bytes_sent(lambda: None, "requests")
    assert any(bytes_sent(epoch, "requests") - asking <= 2.5 * len(values) for _ in range(50))
    with open(f"{mount}/small7.h5", "rb") as file, \
            mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapped:
        assert mapped[-1] == 7
        values[7] = 77
        make_small(7)
        fcntl.flock(file, fcntl.LOCK_SH)
        assert mapped[-1] == 77 and is_locked(f"{other}/small7.h5")
    assert not is_locked(f"{other}/small7.h5")
    epoch()


def no_locks(mount: str) -> None:
    make(f"{mount}/free.h5", 7)
    with h5py.File(f"{mount}/free.h5", "r") as file:
        assert file["rows"][ROWS - 1, 0] == 7


def open_rows(mount: str, name: str) -> h5py.Dataset:
    rows = h5py.File(f"{mount}/{name}", "r")["rows"]
    assert rows[0, 0] == 1
    return rows


def fails(rows: h5py.Dataset, row: int) -> bool:
    try:
        rows[row]
    except OSError as error:
        assert f"errno = {errno.EIO}," in str(error), error
        return True
    return False


def is_locked(path: str) -> bool:
    with open(path, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def restart(mount: str, other: str) -> None:
    """The servers are down for longer than a lease. Readers go on, and have their locks again."""
    for name in "sealed.h5", "plain.h5":
        make(f"{mount}/{name}")
    capstan("seal", "/sealed.h5")
    sealed, plain = open_rows(mount, "sealed.h5"), open_rows(mount, "plain.h5")
    capstan("down")
    time.sleep(LEASE_SECONDS + 1)
    capstan("up")
    assert (sealed[...] == 1).all() and (plain[...] == 1).all()
    if not os.environ.get("CAPSTAN_TEST_SHORT"):  # a new lock waits for 20 s after a restart
        assert is_locked(f"{other}/plain.h5")
    else:
        print("left out of a short run: the lock after a restart")


def cut_off(mount: str, other: str, daemon: str) -> None:
    """A mount stands still until the servers forget its locks. Only readers of unchanged files go
    on, even if a writer has put the size and the mtime back."""
    names = "same.h5", "changed.h5", "taken.h5"
    for name in names:
        make(f"{other}/{name}")
    same, changed, taken = (open_rows(mount, name) for name in names)
    os.kill(int(daemon), signal.SIGSTOP)
    try:
        with open(f"{other}/changed.h5", "r+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            before = os.fstat(file.fileno())
            os.pwrite(file.fileno(), b"new", 3 << 20)
            os.utime(file.fileno(), ns=(before.st_atime_ns, before.st_mtime_ns))
        writer = os.open(f"{other}/taken.h5", os.O_RDWR)
        fcntl.flock(writer, fcntl.LOCK_EX)
        with open(f"{other}/same.h5", "rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
    finally:
        os.kill(int(daemon), signal.SIGCONT)
    assert (same[...] == 1).all() and is_locked(f"{other}/same.h5")
    for row in 1000, 2000:
        assert fails(changed, row) and fails(taken, row)
    changed.file.close()
    assert open_rows(mount, "changed.h5")[1000, 0] == 1


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[3:])
