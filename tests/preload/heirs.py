# SPDX-License-Identifier: BSD-3-Clause
"""Each way to hand a new descriptor on shares its file and its offset: heirs.py FILE LINK

FILE is made, and so is the local symbolic link LINK.
"""
import ctypes
import fcntl
import os
import subprocess
import sys
from collections.abc import Callable

PATH, LINK = sys.argv[1:]
LIBC = ctypes.CDLL(None)


def script(fd: int) -> str:
    return f'test "$(dd bs=2 count=1 status=none <&{fd})" = 23'


def by_vfork(fd: int) -> bool:
    return subprocess.run(script(0), shell=True, stdin=fd).returncode == 0


def by_spawn(fd: int) -> bool:
    return os.waitpid(os.posix_spawnp("sh", ["sh", "-c", script(fd)], os.environ), 0)[1] == 0


def by_system(fd: int) -> bool:
    return os.system(script(fd)) == 0


def by_popen(fd: int) -> bool:
    LIBC.popen.restype = ctypes.c_void_p
    return not LIBC.pclose(ctypes.c_void_p(LIBC.popen(script(fd).encode(), b"r")))


def in_child(job: Callable[[], bool]) -> bool:
    if (child := os.fork()) == 0:
        os._exit(not job())
    return os.waitpid(child, 0)[1] == 0


def by_fork(fd: int) -> bool:
    return in_child(lambda: os.read(fd, 2) == b"23")


def by_dup(fd: int) -> bool:
    copy = os.dup(fd)
    is_right = by_vfork(copy)
    os.close(copy)
    return is_right


def beside_a_link(fd: int) -> bool:
    os.symlink(f"/dev/fd/{fd}", LINK)
    with open(LINK) as again:
        os.unlink(LINK)
        return again.read(2) == "01" and os.read(fd, 2) == b"23"


def open_at_2() -> int:
    fd = os.open(PATH, os.O_RDONLY)
    os.set_inheritable(fd, True)
    assert os.read(fd, 3) == b"012" and os.lseek(fd, -1, os.SEEK_CUR) == 2
    return fd


os.closerange(3, 10)  # the shell names only these
with open(PATH, "w") as file:
    file.write("0123456789")
for way in by_vfork, by_spawn, by_system, by_popen, by_fork, by_dup, beside_a_link:
    shared, other = open_at_2(), os.open(PATH, os.O_RDONLY)
    assert way(shared), way
    assert (os.read(shared, 2), os.read(other, 2)) == (b"45", b"01"), way
    assert [fcntl.fcntl(fd, fcntl.F_GETFD) for fd in (shared, other)] == [0, fcntl.FD_CLOEXEC], way
    os.close(shared)
    os.close(other)
for shell in "/bin/sh", os.open("/bin/sh", os.O_RDONLY):
    assert in_child(lambda: os.execve(shell, ["sh", "-c", script(open_at_2())], os.environ)), shell
