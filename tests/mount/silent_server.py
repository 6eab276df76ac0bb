# SPDX-License-Identifier: BSD-3-Clause
"""While the server of target 2 is stopped, programs wait for it in every kind of call.

Calls that need only target 1 go on, killed programs end, and what a killed program wrote does not
overtake a later write.

Usage: silent_server.py SERVER_PID HASTY_MOUNT MOUNT...
"""
import contextlib
import errno
import glob
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator

PATIENCE_SEC = 120  # only a program that would wait for the server reaches it
LEASE_SEC = 1  # for which a mount answers from its cache
WAITERS = 8  # for each kind of call; together far more than a mount's usual threads


@contextlib.contextmanager
def stopped(server: int) -> Iterator[None]:
    os.kill(server, signal.SIGSTOP)
    try:
        time.sleep(LEASE_SEC)
        yield
    finally:
        os.kill(server, signal.SIGCONT)


def directory_on(mount: str, target: int) -> str:
    """Return a directory that lies on this target, as its file and both names do."""
    return next(os.path.dirname(path) for path in sorted(glob.glob(f"{mount}/d*/file"))
                if {os.stat(name).st_ino >> 48
                    for name in (path, os.path.dirname(path))} == {target})


def start(call: Callable[[], object]) -> int:
    pid = os.fork()
    if pid == 0:
        try:
            call()
        except BaseException as error:
            print(f"{call}: {error!r}", flush=True)
            os._exit(1)
        os._exit(0)
    return pid


def status_of(pid: int, what: str) -> int:
    deadline = time.monotonic() + PATIENCE_SEC
    while (ended := os.waitpid(pid, os.WNOHANG))[0] == 0:
        assert time.monotonic() < deadline, f"{what} waits for the stopped server"
        time.sleep(0.01)
    return os.waitstatus_to_exitcode(ended[1])


def await_sleep(pid: int) -> None:
    """Wait until a child has slept for a while, which it does only in its call."""
    looks = 0
    while looks < 3:
        with open(f"/proc/{pid}/status") as status:
            state = next(line for line in status if line.startswith("State:")).split()[1]
        assert state != "Z", "a call did not wait for the stopped server"
        looks = looks + 1 if state in "SD" else 0
        time.sleep(0.002)


def use(directory: str) -> None:
    fd = os.open(f"{directory}/file", os.O_RDWR)
    os.pwrite(fd, b"DATA", 0)
    os.fsync(fd)
    assert os.pread(fd, 4, 0) == b"DATA" and os.fstat(fd).st_size == 5
    os.close(fd)


def calls_in(directory: int, fd: int, number: int) -> list[Callable[[], object]]:
    return [lambda: os.stat("file", dir_fd=directory),
            lambda: os.fchmod(fd, 0o600 | number % 8),
            lambda: os.pread(fd, 200_000, 0),
            lambda: os.setxattr(fd, "user.a", b"1"),
            lambda: os.fstatvfs(fd),
            lambda: os.open("file", os.O_WRONLY | os.O_CREAT, dir_fd=directory)]


def check_waiters(server: int, mount: str) -> None:
    near, far = directory_on(mount, 1), directory_on(mount, 2)
    # It must not inherit fd: on Linux 6.1 a close waits for the file's lock in the kernel.
    wait_end, go_end = os.pipe()
    other = start(lambda: (os.close(go_end), os.read(wait_end, 1), use(near)))
    directory, fd = os.open(far, os.O_RDONLY), os.open(f"{far}/file", os.O_RDONLY | os.O_DIRECT)
    with stopped(server):
        pids = [start(call) for i in range(WAITERS) for call in calls_in(directory, fd, i)]
        pids += [start(lambda: os.fstatvfs(fd)) for _ in range(3 * WAITERS)]
        for pid in pids:
            await_sleep(pid)
        os.write(go_end, b"x")
        assert status_of(other, "a program on another server") == 0
        for pid in pids:
            os.kill(pid, signal.SIGKILL if pid % 2 else signal.SIGTERM)
        for pid in pids:
            assert status_of(pid, "a killed program") < 0
    for descriptor in fd, directory, wait_end, go_end:
        os.close(descriptor)


def check_killed_writer(server: int, mount: str) -> None:
    """The writer ends though its close cannot sync, and its write comes before the next one."""
    path = f"{directory_on(mount, 2)}/file"
    old, new = (os.open(path, os.O_WRONLY | os.O_DSYNC) for _ in range(2))
    with stopped(server):
        first = start(lambda: os.pwrite(old, b"old!", 0))
        await_sleep(first)
        time.sleep(0.2)
        os.kill(first, signal.SIGKILL)
        assert status_of(first, "a killed writer") == -signal.SIGKILL
        second = start(lambda: os.pwrite(new, b"new!", 0))
        await_sleep(second)
    os.close(old)
    assert status_of(second, "a writer") == 0
    os.close(new)
    with open(path, "rb") as file:
        assert file.read(4) == b"new!"


def check_timeout(server: int, mount: str) -> None:
    """A lookup fails at the timeout, and the same name is found when the server is back."""
    directory = os.open(directory_on(mount, 2), os.O_RDONLY)
    fd = os.open("file", os.O_RDONLY, dir_fd=directory)
    with stopped(server):
        try:
            os.chmod("file", 0o644, dir_fd=directory)
        except OSError as error:
            assert error.errno == errno.ETIMEDOUT, error
        else:
            raise AssertionError("a stopped server has answered")
    time.sleep(0.6)
    assert os.stat("file", dir_fd=directory).st_ino == os.fstat(fd).st_ino


def main(server: str, hasty: str, *mounts: str) -> None:
    for mount in mounts:
        print(mount, flush=True)
        check_waiters(int(server), mount)
        check_killed_writer(int(server), mount)
    check_timeout(int(server), hasty)


if __name__ == "__main__":
    main(*sys.argv[1:])
