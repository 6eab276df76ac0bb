# SPDX-License-Identifier: BSD-3-Clause
"""Each rank makes random POSIX calls on capstan: names, and the same calls in a local directory.
Results and errors must be equal.

    test_names.py LOCAL-DIRECTORY SEED
"""
import ctypes
import errno
import os
import random
import stat
import sys
from collections.abc import Callable
from typing import Any

from mpi4py import MPI

LIBC = ctypes.CDLL(None, use_errno=True)
NAMES = "a", "b", "a/a", "a/b", "b/a"


def create(path: str, size: int) -> bool:
    try:
        file = MPI.File.Open(MPI.COMM_SELF, path, MPI.MODE_CREATE | MPI.MODE_WRONLY)
    except MPI.Exception:
        return False
    file.Set_size(size)
    file.Close()
    return True


def create_local(path: str, size: int) -> bool:
    try:
        with open(path, "wb") as file:
            file.truncate(size)
    except OSError:
        return False
    return True


def shown(found: os.stat_result) -> tuple[int, int]:
    return found.st_mode, found.st_size if stat.S_ISREG(found.st_mode) else 0


def remove(path: str) -> None:
    if LIBC.remove(path.encode()) != 0:
        raise OSError(ctypes.get_errno(), path)


CALLS: dict[str, Callable[[str, str, int], Any]] = {
    "create": lambda path, _, size:
        (create if path.startswith("capstan:") else create_local)(path, size),
    "stat": lambda path, *_: shown(os.stat(path)),
    "lstat": lambda path, *_: shown(os.lstat(path)),
    "fstatat": lambda path, *_: shown(os.stat(path, dir_fd=ROOT)),
    "access": lambda path, *_: os.access(path, os.R_OK),
    "mkdir": lambda path, *_: os.mkdir(path, 0o750),
    "rmdir": lambda path, *_: os.rmdir(path),
    "unlink": lambda path, *_: os.unlink(path),
    "remove": lambda path, *_: remove(path),
    "truncate": lambda path, _, size: os.truncate(path, size),
    "rename": lambda path, other, _: os.rename(path, other),
}
ROOT = os.open("/", os.O_RDONLY)


def outcome(call: str, top: str, names: list[str], size: int) -> Any:
    try:
        return CALLS[call](f"{top}/{names[0]}", f"{top}/{names[1]}", size)
    except OSError as error:
        # POSIX lets rename() choose among its faults.
        return "fails" if call == "rename" else os.strerror(error.errno or 0)


def main(directory: str, seed: int) -> None:
    rank = MPI.COMM_WORLD.rank
    draw = random.Random(seed * 100 + rank)
    ours, local = f"capstan:///names/{rank}", f"{directory}/{rank}"
    os.chdir(directory)
    os.makedirs(ours)
    os.makedirs(local)
    assert not os.path.lexists("capstan:"), "a local directory has the prefix's name"
    for step in range(400):
        call, names, size = draw.choice(list(CALLS)), draw.sample(NAMES, 2), draw.randrange(9000)
        got, wanted = outcome(call, ours, names, size), outcome(call, local, names, size)
        assert got == wanted, f"seed {seed}, step {step}: {call} {names}: {got}, not {wanted}"
    create(f"{ours}/kept", 1)
    for source, target in (f"{ours}/kept", f"{local}/kept"), (local, f"{ours}/moved"):
        try:
            os.rename(source, target)
        except OSError as error:
            assert error.errno == errno.EXDEV, error
        assert os.path.exists(source) and not os.path.exists(target)
    child = os.fork()
    if child == 0:
        os._exit(not os.path.exists(f"{ours}/kept"))
    assert os.waitpid(child, 0)[1] == 0 and os.path.exists(f"{ours}/kept")


main(sys.argv[1], int(sys.argv[2]))
