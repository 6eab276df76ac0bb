# SPDX-License-Identifier: BSD-3-Clause
"""Locks and open files on two mounts of one cluster.

    locks.py CHECK ONE TWO [ARGUMENT...]

ONE and TWO are the same directory on either mount. CHECK names a function of this file.
"""
import contextlib
import errno
import faulthandler
import fcntl
import itertools
import mmap
import multiprocessing
import os
import random
import signal
import sqlite3
import struct
import subprocess
import sys
import tempfile
import threading
import time
from multiprocessing.connection import Connection
from typing import Any, Callable, Iterator

FORK = multiprocessing.get_context("fork")
FLOCK = "hhqqi"
DEADLINE = 120
one, two = sys.argv[2:4]


def opened(path: str) -> int:
    return os.open(path, os.O_RDWR | os.O_CREAT)


def error_of(function: Callable[..., Any], *arguments: Any) -> int:
    try:
        function(*arguments)
    except OSError as error:
        return error.errno
    return 0


def until(condition: Callable[[], Any], what: str) -> None:
    end = time.monotonic() + DEADLINE
    while not condition():
        assert time.monotonic() < end, what
        time.sleep(0.1)


def try_flock(fd: int) -> int:
    return error_of(fcntl.flock, fd, fcntl.LOCK_EX | fcntl.LOCK_NB)


@contextlib.contextmanager
def beside(*jobs: tuple) -> Iterator[list]:
    """Processes that have all ended well when the block has."""
    processes = [FORK.Process(target=job[0], args=job[1:], daemon=True) for job in jobs]
    for process in processes:
        process.start()
    yield processes
    for process in processes:
        process.join(DEADLINE)
        assert process.exitcode == 0, process.exitcode


def do(fds: list[int], path: str, verb: str, nth: int, kind: int, start: int, length: int) -> Any:
    wanted = struct.pack(FLOCK, kind, 0, start, length, 0)
    if verb == "close":
        os.close(fds[nth])
        fds[nth] = opened(path)
        return 0
    if verb == "flock":
        how = {fcntl.F_RDLCK: fcntl.LOCK_SH, fcntl.F_WRLCK: fcntl.LOCK_EX}.get(kind, fcntl.LOCK_UN)
        return error_of(fcntl.flock, fds[nth], how | fcntl.LOCK_NB)
    if verb != "F_GETLK":
        return error_of(fcntl.fcntl, fds[nth], getattr(fcntl, verb), wanted)
    if kind == fcntl.F_UNLCK:
        return 0
    found, _, at, size, _ = struct.unpack(FLOCK, fcntl.fcntl(fds[nth], fcntl.F_GETLK, wanted))
    if found != fcntl.F_UNLCK:  # any lock that is in the way will do
        assert fcntl.F_WRLCK in (kind, found)
        assert (size == 0 or start < at + size) and (length == 0 or at < start + length)
    return found != fcntl.F_UNLCK


def obey(pipe: Connection, paths: list[str]) -> None:
    fds = [[opened(path), opened(path)] for path in paths]
    while step := pipe.recv():
        pipe.send([do(each, path, *step) for each, path in zip(fds, paths)])


def model(first: str, count: str) -> None:
    """Random calls of four processes give what the kernel gives on a local file."""
    verbs = 4 * ["F_SETLK"] + 2 * ["F_OFD_SETLK", "F_GETLK", "flock"] + ["close"]
    kinds = [fcntl.F_RDLCK, fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK]
    for seed in range(int(first), int(first) + int(count)):
        print("seed", seed, flush=True)
        draw, pipes = random.Random(seed), [FORK.Pipe() for _ in range(4)]
        with tempfile.NamedTemporaryFile() as local, beside(*[
                (obey, theirs, [f"{(one, two)[i % 2]}/model-{seed}", local.name])
                for i, (_, theirs) in enumerate(pipes)]):
            for number in range(400):
                step = (draw.choice(verbs), draw.randrange(2), draw.choice(kinds),
                        draw.randrange(40), draw.choice([0, 1, 1, 2, 3, 5, 9, 20]))
                pipe = draw.choice(pipes)[0]
                pipe.send(step)
                assert pipe.poll(DEADLINE), (number, step)
                ours, kernel = pipe.recv()
                assert ours == kernel, (number, step, ours, kernel)
            for pipe, _ in pipes:
                pipe.send(None)


def count_up(path: str, lock: Callable[[int, int], Any]) -> None:
    for _ in range(40):
        fd = opened(path)
        lock(fd, fcntl.LOCK_EX)
        os.pwrite(fd, b"%8d" % (int(os.pread(fd, 8, 0) or 0) + 1), 0)
        os.close(fd)


def waiters() -> None:
    """More programs wait than a mount has threads, and no count is lost."""
    for name, lock in ("flock", fcntl.flock), ("lockf", fcntl.lockf):
        with beside(*[(count_up, f"{place}/{name}", lock) for place in 18 * [one] + 2 * [two]]):
            pass
        assert int(open(f"{one}/{name}").read()) == 800, name


def closes() -> None:
    """As HDF5 does: close(2) alone ends a lock, and the next one may not block."""
    for i in range(200):
        fd = opened(f"{(one, one, two)[i % 3]}/closed")
        assert try_flock(fd) == 0, i
        os.close(fd)


def hold(path: str, is_held: Any) -> None:
    fd = opened(path)
    fcntl.flock(fd, fcntl.LOCK_EX)
    fcntl.lockf(fd, fcntl.LOCK_EX)
    is_held.set()
    signal.pause()


def signals() -> None:
    """A signal ends a wait, and a killed holder's locks end with it."""
    is_held = FORK.Event()
    holder = FORK.Process(target=hold, args=(f"{one}/held", is_held), daemon=True)
    holder.start()
    assert is_held.wait(DEADLINE)
    fd = opened(f"{two}/held")
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    for lock in fcntl.flock, fcntl.lockf:
        signal.setitimer(signal.ITIMER_REAL, 0.3)
        with contextlib.suppress(KeyboardInterrupt):
            lock(fd, fcntl.LOCK_EX)
            sys.exit("two hold the lock")
    holder.kill()
    holder.join()
    assert try_flock(fd) == 0 and error_of(fcntl.lockf, fd, fcntl.LOCK_EX | fcntl.LOCK_NB) == 0


def cross(byte: int, together: Any, results: Any) -> None:
    fd = opened(f"{one}/crossed")
    fcntl.lockf(fd, fcntl.LOCK_EX, 1, byte)
    together.wait()
    results.put(error_of(fcntl.lockf, fd, fcntl.LOCK_EX, 1, 1 - byte))


def deadlock() -> None:
    together, results = FORK.Barrier(2), FORK.SimpleQueue()
    with beside((cross, 0, together, results), (cross, 1, together, results)):
        pass
    assert {results.get(), results.get()} == {0, errno.EDEADLK}


def limit() -> None:
    fd = opened(f"{one}/many")
    results = [error_of(fcntl.lockf, fd, fcntl.LOCK_SH, 1, 2 * i) for i in range(2049)]
    assert results == 2047 * [0] + 2 * [errno.ENOLCK]


def homed(target: int, name: str) -> str:
    """The name of a new file whose locks this target keeps."""
    for number in itertools.count():
        with open(f"{one}/{name}-{number}", "wb") as file:
            if os.fstat(file.fileno()).st_ino >> 48 == target:
                break
    return f"{name}-{number}"


def silent(server: str) -> None:
    """The server of target 2 stands still, and calls to it do not time out. ONE caches pages.
    Locks at target 1 go on, and locks at target 2 can be given up."""
    wide, other, closed, unlocked = map(homed, (1, 1, 2, 2), ("wide", "other", "shut", "free"))
    with open(f"{two}/{wide}", "wb") as file:
        file.write(bytes(4 << 20))
    fds = {name: opened(f"{one}/{name}") for name in (wide, other, closed, unlocked)}
    theirs = opened(f"{two}/{wide}")
    assert os.fstat(fds[wide]).st_size == 4 << 20
    fcntl.flock(fds[closed], fcntl.LOCK_EX)
    fcntl.lockf(fds[unlocked], fcntl.LOCK_EX)
    faulthandler.dump_traceback_later(DEADLINE, exit=True)
    os.kill(int(server), signal.SIGSTOP)
    try:
        until(lambda: "\tT" in open(f"/proc/{server}/status").read(), "the server runs")
        for stripe in range(4):  # a page that is being read cannot be dropped
            os.posix_fadvise(fds[wide], stripe << 20, 4096, os.POSIX_FADV_WILLNEED)
        taker = threading.Thread(target=fcntl.lockf, args=(fds[wide], fcntl.LOCK_EX))
        taker.start()
        until(lambda: do([theirs], "", "F_GETLK", 0, fcntl.F_WRLCK, 0, 0), "no lock is granted")
        assert try_flock(fds[other]) == 0
        os.close(fds[closed])
        fcntl.lockf(fds[unlocked], fcntl.LOCK_UN)
        assert taker.is_alive()
    finally:
        os.kill(int(server), signal.SIGCONT)
    taker.join()
    fcntl.flock(opened(f"{two}/{closed}"), fcntl.LOCK_EX)
    fcntl.lockf(opened(f"{two}/{unlocked}"), fcntl.LOCK_EX)


def insert(place: str, name: str, stop: Any, count: Any) -> None:
    database = sqlite3.connect(f"{place}/database", timeout=DEADLINE)
    while not stop.is_set():
        with database:
            database.execute("INSERT INTO rows VALUES (?, ?, ?)",
                             (name, count.value, os.urandom(3000)))
        count.value += 1
        time.sleep(0.05)


def die_in_commit(path: str) -> None:
    database = sqlite3.connect(path)
    database.execute("PRAGMA cache_size = 1")  # so that pages reach the file early
    database.execute("UPDATE rows SET number = 1")
    os.kill(os.getpid(), signal.SIGKILL)


def hot_journal() -> None:
    """ONE has just missed the journal, and yet finds the one that TWO's writer leaves."""
    database = sqlite3.connect(f"{one}/hot", timeout=DEADLINE)
    with database:
        database.execute("CREATE TABLE rows (number, data)")
        database.executemany("INSERT INTO rows VALUES (0, ?)", 20 * [(bytes(3000),)])
    for _ in range(3):
        assert database.execute("SELECT sum(number) FROM rows").fetchall() == [(0,)]
        writer = FORK.Process(target=die_in_commit, args=(f"{two}/hot",))
        writer.start()
        writer.join()
        assert writer.exitcode == -signal.SIGKILL
        database.execute("PRAGMA shrink_memory")
    assert database.execute("SELECT sum(number) FROM rows").fetchall() == [(0,)]


def takeover(*kill: str) -> None:
    """SQLite is written from both mounts, and locks are held, while a server is killed."""
    sqlite3.connect(f"{one}/database").execute("CREATE TABLE rows (name, number, data)")
    held = [opened(f"{one}/kept-{i}") for i in range(12)]
    assert not any(map(try_flock, held))
    stop, counts = FORK.Event(), {name: FORK.Value("i", 0) for name in ("one", "two")}

    def goes_on() -> None:
        goals = {name: count.value + 5 for name, count in counts.items()}
        until(lambda: not all(writer.is_alive() for writer in writers)
              or all(counts[name].value >= goals[name] for name in goals), "no rows")

    with beside((insert, one, "one", stop, counts["one"]),
                (insert, two, "two", stop, counts["two"])) as writers:
        goes_on()
        subprocess.run([*kill, f"{os.stat(f'{one}/database').st_ino >> 48}"], check=True)
        goes_on()
        stop.set()
    for i, fd in enumerate(held):
        assert try_flock(opened(f"{two}/kept-{i}")) == errno.EAGAIN, i
        assert os.write(fd, b"still ours") == 10
    database = sqlite3.connect(f"{two}/database")
    assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    for name, count in counts.items():
        rows = database.execute("SELECT number FROM rows WHERE name = ? ORDER BY 1", (name,))
        assert [number for number, in rows] == list(range(count.value)), name


def cut_off(daemon: str) -> None:
    """The daemon of ONE stands still: its lock goes to TWO, and it learns of that."""
    ours, theirs = opened(f"{one}/lost"), opened(f"{two}/lost")
    fcntl.flock(ours, fcntl.LOCK_EX)
    os.kill(int(daemon), signal.SIGSTOP)
    try:
        assert try_flock(theirs) == errno.EAGAIN
        until(lambda: try_flock(theirs) == 0, "the lock of a host that is gone stays")
    finally:
        os.kill(int(daemon), signal.SIGCONT)
    assert error_of(os.write, ours, b"late") == errno.EIO
    assert error_of(os.read, ours, 1) == errno.EIO and try_flock(ours) == errno.EIO
    assert os.fstat(theirs).st_size == 0
    os.close(ours)
    os.close(theirs)
    assert try_flock(opened(f"{one}/lost")) == 0


def outlives(root: str, seconds: str) -> None:
    """Files that ONE has open or mapped stay when TWO removes them, and go afterwards."""
    data, files, inos = random.randbytes(3 << 20), {}, []

    def objects() -> list[str]:
        return [name for _, _, names in os.walk(root) for name in names if name in inos]

    for name in "open", "mapped", "moved", "replaced":
        with open(f"{two}/{name}-new", "wb") as file:
            file.write(data)
        inos.append(f"{os.stat(f'{two}/{name}-new').st_ino:016x}")
        files[name] = os.open(f"{one}/{name}-new", os.O_RDONLY)
    mapped = mmap.mmap(files["mapped"], 0, prot=mmap.PROT_READ)
    os.close(files.pop("mapped"))
    os.unlink(f"{two}/open-new")
    os.unlink(f"{two}/mapped-new")
    for i in range(8):  # some of these names lie away from the inode
        os.link(f"{two}/moved-new", f"{two}/moved-{i}")
    for name in "new", *range(8):
        os.unlink(f"{two}/moved-{name}")
    os.close(opened(f"{two}/other"))
    os.rename(f"{two}/other", f"{two}/replaced-new")
    time.sleep(float(seconds))
    assert mapped[:] == data
    for name, fd in files.items():
        assert os.fstat(fd).st_nlink == 0 and os.pread(fd, len(data), 0) == data, name
        os.close(fd)
    assert objects()
    mapped.close()
    until(lambda: not objects(), "the space does not come back")


globals()[sys.argv[1]](*sys.argv[4:])
print("ok:", sys.argv[1])
