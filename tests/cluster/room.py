# SPDX-License-Identifier: BSD-3-Clause
"""room.py MOUNT DISK SEED: files are striped by 64 KiB over two targets; DISK is the first's."""
from __future__ import annotations

import errno
import itertools
import os
import random
import sys
import time

MIB = 1 << 20
ROW = 128 << 10  # a stripe on each target
mount, disk, rng = sys.argv[1], sys.argv[2], random.Random(int(sys.argv[3]))
numbers = itertools.count()


def room() -> int:
    return os.statvfs(disk).f_bavail * os.statvfs(disk).f_frsize


def leave(left: int) -> None:
    with open(f"{disk}/ballast", "ab") as ballast:
        os.posix_fallocate(ballast.fileno(), ballast.tell(), room() - left)
    time.sleep(0.2)  # a target's knowledge of its disk is 0.1 s old at most


def create(home: int) -> str:
    while True:
        path = f"{mount}/{next(numbers)}"
        open(path, "x").close()
        if os.stat(path).st_ino >> 48 == home:
            return path


def fits(path: str, at: int, data: bytes | int) -> bool:
    """Write these bytes, or reserve so many."""
    try:
        with open(path, "r+b") as file:
            if isinstance(data, int):
                os.posix_fallocate(file.fileno(), at, data)
            else:
                file.seek(at)
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
    except OSError as error:
        assert error.errno == errno.ENOSPC, error
        return False
    return True


def check_removals(size: int) -> None:
    """Only one file fits. The second target has room, so it lets grace periods run."""
    paths = [create(home) for home in (1, 1, 2, 1)]
    assert fits(paths[0], 0, size)
    for old, new in zip(paths, paths[1:]):
        assert not fits(new, 0, size)
        os.remove(old)
        assert fits(new, 0, size), "the room of a removed file"


def check_temporary_file(size: int) -> None:
    """It is open for so long that the mount reports it to its home."""
    old, new = create(1), create(1)
    assert fits(old, 0, size)
    with open(old, "rb"):
        os.remove(old)
        time.sleep(5)
    assert fits(new, 0, size), "the room of a file that was open without a name"
    os.remove(new)


def check_overwrites() -> None:
    sparse, reserved, victim = create(1), create(2), create(1)
    model, rows = bytearray(32 * ROW), {31, *rng.sample(range(31), 22)}
    for row in rows:
        model[row * ROW:(row + 1) * ROW] = data = rng.randbytes(ROW)
        assert fits(sparse, row * ROW, data)
    assert fits(reserved, 0, 2 * MIB) and fits(victim, 0, 16 * MIB)
    leave(62 * MIB)
    for _ in range(60):
        row = rng.choice(sorted(rows))
        end = next(after for after in itertools.count(row) if after not in rows) * ROW
        at = row * ROW + rng.randrange(ROW)
        data = rng.randbytes(min(rng.choice([1, 200, 5000, MIB]), end - at))
        assert fits(sparse, at, data), (at, len(data))
        model[at:at + len(data)] = data
    assert fits(reserved, 0, rng.randbytes(2 * MIB))
    for row in set(range(33)) - rows:  # also where the write begins in bytes that exist
        at = max(0, row - rng.randrange(2)) * ROW
        assert not fits(sparse, at, bytes(model[at:row * ROW]) + b"\0"), row
    with open(sparse, "rb") as file:
        assert file.read() == model
    os.remove(victim)
    assert fits(sparse, len(model), bytes(ROW)), "the room of a removed file"
    leave(4 * MIB)
    assert not fits(reserved, 0, bytes(ROW)), "the last room is the name store's"


most = (room() - 64 * MIB) * 3 // 2
check_temporary_file(most)
check_removals(most)
check_overwrites()
