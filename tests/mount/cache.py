# SPDX-License-Identifier: BSD-3-Clause
"""What mounts cache, for test_cache.sh. Traffic is counted at the servers, never timed.

    cache.py default|close-to-open CAPSTAN ONE TWO [SEED]

ONE and TWO are mounts of that kind. CAPSTAN_ROOT names the cluster.
"""
import concurrent.futures
import contextlib
import ctypes
import errno
import fcntl
import json
import mmap
import os
import random
import resource
import shutil
import signal
import subprocess
import sys
import time
from typing import Any, Callable

WAY, CAPSTAN, ONE, TWO = sys.argv[1:5]
SEED = int(sys.argv[5]) if len(sys.argv) > 5 else 1
STEPS = int(os.environ.get("STEPS", 300))
PAGE = 4096
MIB = 1 << 20
# Run after each kill, with the command as $0. With copies: the takeover, the start, the fill.
RESTART = 'exec "$0" up' if os.environ.get("COPIES", "1") == "1" else """
    "$0" ls -l / && "$0" up && until "$0" safe-to-stop s1 && "$0" safe-to-stop s2; do sleep 1; done
    """


def capstan(*words: str) -> bytes:
    return subprocess.run([CAPSTAN, *words], check=True, stdout=subprocess.PIPE).stdout


def remote(name: str) -> str:
    return f"/{WAY}/{name}"


def one(name: str) -> str:
    return ONE + remote(name)


def two(name: str) -> str:
    return TWO + remote(name)


def counter(name: str) -> int:
    values: list[int] = []

    def see(pairs: dict[str, Any]) -> None:
        if isinstance(pairs.get(name), int):
            values.append(pairs[name])

    json.loads(capstan("status", "--json"), object_hook=see)
    assert values, name
    return sum(values)


def counted(name: str, job: Callable[[], object]) -> int:
    before = counter(name)
    job()
    return counter(name) - before


def read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def write(path: str, data: bytes, mode: str = "wb") -> None:
    """Its times stay, so that they tell nothing."""
    with open(path, mode) as file:
        file.write(data)
    os.utime(path, (1, 1))


def soon(what: str, holds: Callable[[], bool]) -> None:
    until = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < until, what
        time.sleep(0.05)


def fails(code: int, call: Callable[[], object]) -> None:
    try:
        call()
    except OSError as error:
        assert error.errno == code, error
    else:
        raise AssertionError(f"no {errno.errorcode[code]}")


def sealed_files_are_read_once() -> None:
    files = {f"set/{size}": os.urandom(size) for size in (0, 1, 5000, 3 * MIB + 1)}

    def epoch() -> None:
        for name, data in files.items():
            assert read(two(name)) == data, name

    os.mkdir(one("set"))
    os.symlink("nowhere", one("set/link"))
    for name, data in files.items():
        write(one(name), bytes(len(data)))
        read(two(name))
        write(one(name), data, "r+b")
    capstan("seal", "-r", remote("set"))
    fails(errno.EPERM, lambda: open(one("set/1"), "ab", buffering=0).write(b"x"))
    assert counted("bytes_sent", epoch) >= 3 * MIB
    assert counted("bytes_sent", epoch) == 0
    if WAY == "default":
        os.chmod(one("set/1"), 0o400)
        assert os.stat(two("set/1")).st_mode & 0o777 == 0o400
    capstan("unseal", remote("set/1"))
    write(one("set/1"), b"new")
    soon("the unsealed file", lambda: read(two("set/1")) == b"new")


def cached_openings_count_as_use() -> None:
    def used_ns() -> int:
        stat = (ctypes.c_int64 * 1024)()  # struct capstan_tier_stat
        assert library.capstan_tier_stat(session, ino, stat) == 0
        return int(stat[3])

    library = ctypes.CDLL(os.environ["top_builddir"] + "/src/client/.libs/libcapstan.so")
    session = ctypes.c_void_p()
    assert library.capstan_session_open(None, ctypes.byref(session)) == 0
    write(one("used"), b"x" * 10000)
    os.mkdir(f"{os.environ['HOME']}/{WAY}.archive")
    capstan("tier", "archive", "--no-mover", "--to", f"{os.environ['HOME']}/{WAY}.archive",
            remote("used"))
    read(two("used"))
    ino = ctypes.c_uint64(os.stat(two("used")).st_ino)
    before, sent = used_ns(), counter("bytes_sent")
    soon("a later use", lambda: bool(read(two("used"))) and used_ns() > before + 9 * 10**8)
    assert counter("bytes_sent") == sent
    library.capstan_session_close(ctypes.byref(session))


def mapped_pages_survive_an_open() -> None:
    def faults() -> int:
        before = resource.getrusage(resource.RUSAGE_SELF).ru_majflt
        assert all(data[at] == 1 for at in range(0, len(data), PAGE))
        return resource.getrusage(resource.RUSAGE_SELF).ru_majflt - before

    write(one("mapped"), b"\1" * 256 * PAGE)
    with open(two("mapped"), "rb") as file:
        data = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
    data.madvise(mmap.MADV_RANDOM)
    assert faults() > 200
    open(two("mapped"), "rb").close()
    assert faults() < 20
    with open(one("mapped"), "r+b") as other:
        os.pwrite(other.fileno(), b"\2", 100 * PAGE)
    os.utime(one("mapped"), (1, 1))
    open(two("mapped"), "rb").close()
    assert data[100 * PAGE] == 2
    data.close()


def unchanged_files_are_read_once() -> None:
    data = os.urandom(2 * MIB)
    write(one("plain"), data)
    assert read(two("plain")) == data
    write(one("beside"), data)
    assert counted("bytes_sent", lambda: read(two("plain"))) == 0


def small_writes_are_merged() -> None:
    data = os.urandom(4 * MIB)

    def stream() -> None:
        with open(one("stream"), "wb", buffering=0) as file:
            for at in range(0, len(data), 1000):
                file.write(data[at:at + 1000])

    assert counted("writes", stream) < len(data) // 1000 // 4
    assert read(two("stream")) == data


def writes_arrive_without_a_close() -> None:
    copy = f"{os.environ['HOME']}/log"
    with open(one("log"), "wb", buffering=0) as file:
        file.write(b"line\n")
        # No child may inherit it: its close would drain the file.
        soon("the line", lambda: read(two("log")) == b"line\n")
        file.write(b"more\n")
        assert {entry.name: entry.stat().st_size for entry in os.scandir(one(""))}["log"] == 10
    capstan("get", remote("log"), copy)
    assert read(copy) == b"line\nmore\n"


def errors_are_not_lost() -> None:
    for name, end in ("fsync", os.fsync), ("close", lambda fd: os.close(os.dup(fd))):
        write(one(name), b"old" * PAGE)
        fd = os.open(one(name), os.O_RDWR)
        os.read(fd, 3 * PAGE)
        capstan("seal", remote(name))
        os.pwrite(fd, b"new", 0)
        fails(errno.EPERM, lambda: end(fd))
        fails(errno.EPERM, lambda: os.write(fd, b"new"))
        fails(errno.EPERM, lambda: os.close(fd))
        assert read(one(name)) == b"old" * PAGE


def locks_hand_writes_over() -> None:
    write(one("locked"), bytes(8))
    fds = [os.open(path, os.O_RDWR) for path in (one("locked"), two("locked"))]
    for turn in range(100):
        fd, lock = fds[turn % 2], fcntl.flock if turn < 50 else fcntl.lockf
        lock(fd, fcntl.LOCK_EX)
        assert os.pread(fd, 8, 0) == turn.to_bytes(8, "little"), turn
        os.pwrite(fd, (turn + 1).to_bytes(8, "little"), 0)
        lock(fd, fcntl.LOCK_UN)
    for fd in fds:
        os.close(fd)


def kept_names_do_no_harm() -> None:
    write(one("name"), b"first")
    assert read(two("name")) == b"first"
    os.rename(one("name"), one("rotated"))
    write(two("name"), b"second")
    assert read(one("rotated")) == b"first"
    write(two("next"), b"third")
    soon("the new name", lambda: os.path.exists(one("name")))
    os.rename(two("next"), two("name"))
    assert read(one("name")) == b"third"
    assert not os.path.exists(two("late"))
    write(one("late"), b"there")
    fails(errno.EEXIST, lambda: open(two("late"), "xb"))
    soon("a name that was missed", lambda: os.path.exists(two("late")))
    with open(two("name"), "rb") as file:
        os.unlink(two("name"))
        assert read(f"/proc/self/fd/{file.fileno()}") == b"third"


def kept_names_open_no_directory() -> None:
    if os.geteuid() != 0:
        print("left out: other users, who need root")
        return
    os.mkdir(one("private"), 0o700)
    write(one("private/file"), b"x")
    top = os.open(one(""), os.O_RDONLY)
    os.listdir(one("private"))
    os.stat(one("private/file"))
    os.seteuid(65534)
    try:
        fails(errno.EACCES, lambda: os.stat("private/file", dir_fd=top))
    finally:
        os.seteuid(0)
    os.close(top)


def private_names_open_no_directory() -> None:
    """The kernel keeps `open` for its owner. Another user's cwd is moved below it."""
    if os.geteuid() != 0:
        print("left out: other users, who need root")
        return
    owner, other = 65533, 65534
    os.makedirs(one("home/guest"))
    for name in "home", "home/guest":
        os.chown(one(name), owner, owner)
    home = os.open(one("home"), os.O_PATH)

    def passes(user: int, path: str, start: int) -> int:
        """Returns a descriptor, which needs no right to its own directory; or -1."""
        os.seteuid(user)
        try:
            return os.open(path, os.O_PATH, dir_fd=start)
        except PermissionError:
            return -1
        finally:
            os.seteuid(0)

    guest = passes(other, "guest", home)
    os.seteuid(owner)
    for name in "a", "a/b", "a/b/c", "a/b/c/open":
        os.mkdir(name, 0o755 if name.endswith("open") else 0o700, dir_fd=home)
    os.seteuid(0)
    for step in range(20):
        if step == 10:
            os.close(passes(owner, "a/b/c/open", home))
            os.seteuid(owner)
            os.rename("guest", "a/b/c/guest", src_dir_fd=home, dst_dir_fd=home)
            os.seteuid(0)
            assert passes(other, "../open", guest) < 0
        os.close(passes(owner, "a/b/c/open", home))
        for path in "a/b", "a/b/c", "a/b/c/open":
            assert passes(other, path, home) < 0, (step, path)
    assert passes(other, "../open", guest) < 0
    os.close(guest)
    os.close(home)


def moved_names_are_current() -> None:
    """A split has moved most of these names away from their inodes."""
    names = [f"split/{number}" for number in range(4500)]
    os.mkdir(one("split"))
    for number, name in enumerate(names):
        os.mknod(one(name), 0o600 | number % 8)
    time.sleep(2.2)  # others get grants once the changes are so old
    for changed in False, True:
        for number, name in enumerate(names):
            if changed and number % 500 == 1:
                os.chmod(one(name), 0o400)
            mode = 0o400 if changed and number % 500 == 1 else 0o600 | number % 8 & ~0o022
            assert os.stat(two(name)).st_mode & 0o777 == mode, name


def a_listing_of_attributes_costs_one_request_a_file() -> None:
    os.mkdir(one("many"))
    for number in range(200):
        os.mknod(one(f"many/{number}"))
    sizes = ["find", two("many"), "-printf", "%s"]
    listings = [counted("names_ops", lambda: subprocess.check_output(sizes))]
    time.sleep(2.2)  # ls also asks for each ACL, which is cached once the changes are 2 s old
    long = ["ls", "-l", two("many")]
    listings.append(counted("names_ops", lambda: subprocess.check_output(long)))
    print(f"requests for 200 files: {listings}", flush=True)
    assert max(listings) < 300, "half of the files cost a second request"


def names_are_current() -> None:
    """Each call follows a look at the name, and the other mount's change of it."""
    write(one("last"), b"best")
    assert os.path.exists(two("last")) and not os.path.exists(two("best"))
    os.rename(one("last"), one("best"))
    assert os.path.exists(two("best"))
    fails(errno.ENOENT, lambda: os.chmod(two("last"), 0))
    write(two("last"), b"next", "xb")
    assert read(one("best")) + read(one("last")) == b"bestnext"
    os.listdir(two(""))
    os.link(one("best"), one("backup"))
    os.rename(one("last"), one("best"))
    assert read(two("best")) == b"next"
    assert os.stat(two("best")).st_ino != os.stat(two("backup")).st_ino


def a_lock_shows_removed_directories() -> None:
    def by_flock() -> None:
        fcntl.flock(guard, fcntl.LOCK_EX)

    with open(two("guard"), "wb") as guard:
        for lock in by_flock, lambda: open(two("guard.lock"), "xb").close():
            os.mkdir(one("marker"))
            assert os.path.exists(two("marker"))
            os.rmdir(one("marker"))
            lock()
            assert not os.path.exists(two("marker"))


def a_rename_sends_buffered_writes() -> None:
    os.mkdir(one("draft"))
    with open(one("draft/new"), "wb", buffering=0) as file:
        file.write(b"one")
        os.rename(one("draft/new"), one("draft/state"))
        assert read(two("draft/state")) == b"one"
        file.write(b"two")
        os.rename(one("draft"), one("final"))
        assert read(two("final/state")) == b"onetwo"


def a_remade_directory_is_found() -> None:
    calls: list[Callable[[str], object]] = [
        os.mkdir, os.mkfifo, lambda path: os.symlink("x", path), lambda path: write(path, b""),
        lambda path: os.link(two("linked"), path), lambda path: os.rename(two("linked"), path)]
    write(one("linked"), b"")
    os.makedirs(one("out/deep"))
    for call in calls:
        os.listdir(two("out/deep"))
        shutil.rmtree(one("out"))
        os.makedirs(one("out/deep"))
        call(two("out/deep/new"))
        assert os.listdir(one("out/deep")) == ["new"]


def a_new_name_replaces_a_future_time() -> None:
    os.mkdir(one("future"))
    os.utime(one("future"), (2**32, 2**32))
    assert os.stat(one("future")).st_mtime == 2**32
    os.mknod(one("future/file"))
    assert os.stat(one("future")).st_mtime < 2**32


def appends_are_whole() -> None:
    for size, count in (300, 100), (3 * MIB // 2, 4):
        records = {one: b"1" * size + b"\n", two: b"2" * size + b"\n"}
        write(one("records"), b"")

        def append(mount: Callable[[str], str]) -> None:
            with open(mount("records"), "rb", 0) as reader, open(mount("records"), "ab", 0) as file:
                for _ in range(count):
                    file.write(records[mount])
                    assert b"\0" not in os.pread(reader.fileno(), 16 * PAGE, 0)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(append, records))
        assert sorted(read(two("records")).splitlines(True)) == sorted([*records.values()] * count)


def synchronous_writes_are_synced() -> None:
    for flags in os.O_DSYNC, os.O_SYNC | os.O_APPEND:
        fd = os.open(one("journal"), os.O_WRONLY | os.O_CREAT | flags)
        assert counted("syncs", lambda: [os.write(fd, b"x") for _ in range(20)]) >= 20
        os.close(fd)


def locks_hand_mapped_pages_over() -> None:
    write(one("table"), bytes(PAGE))
    with open(one("table"), "r+b") as first, open(two("table"), "r+b") as second:
        sides = [(file, mmap.mmap(file.fileno(), 0)) for file in (first, second)]
        for turn in range(10):
            file, pages = sides[turn % 2]
            fcntl.flock(file, fcntl.LOCK_EX)
            assert pages[0] == turn
            pages[0] += 1
            fcntl.flock(file, fcntl.LOCK_UN)
        for _, pages in sides:
            pages.close()


def copies_are_of_current_bytes() -> None:
    write(one("source"), bytes(2 * MIB + 1))
    with open(two("source"), "rb") as source, open(two("copy"), "wb") as copy:
        for _ in range(2):
            data = os.urandom(2 * MIB + 1)
            write(one("source"), data, "r+b")
            assert os.copy_file_range(source.fileno(), copy.fileno(), 3 * MIB, 0, 0) == len(data)
            assert read(one("copy")) == data


def listings_tell_of_labels() -> None:
    def labelled() -> list[str]:
        found = []
        for name in os.listdir(two("many")):
            with contextlib.suppress(OSError):
                found.append(os.getxattr(two(f"many/{name}"), "security.test").decode())
        return sorted(found)

    if os.geteuid() != 0:
        print("left out: security labels, which need root")
        return
    os.setxattr(one("many/7"), "security.test", b"7")
    soon("the other mount's label", lambda: labelled() == ["7"])
    os.setxattr(two("many/8"), "security.test", b"8")
    assert os.getxattr(two("many/8"), "security.test") == b"8"


def restart_a_server(draw: random.Random, starter: "subprocess.Popen[bytes]") -> None:
    pid = int(read(f"{os.environ['CAPSTAN_ROOT']}/s{draw.choice((1, 2))}.pid"))
    os.kill(pid, signal.SIGKILL)
    soon("its end", lambda: not os.path.exists(f"/proc/{pid}/fd/0"))
    starter.communicate()
    assert starter.returncode == 0


def change(draw: random.Random, fd: int, model: bytearray) -> None:
    at = draw.choice((len(model), draw.randrange(len(model) + 5000)))
    data = draw.randbytes(draw.choice((1, 100, 5000, 70000, 70000, MIB + 5000)))
    if draw.random() < 0.15 or len(model) > 3 * MIB:
        size = draw.randrange(150000)
        os.ftruncate(fd, size)
        model[size:] = bytes(max(0, size - len(model)))
        return
    assert os.pwrite(fd, data, at) == len(data)
    model.extend(bytes(max(0, at - len(model))))
    model[at:at + len(data)] = data


def two_mounts_keep_their_promise() -> None:
    """Writes are seen at once on their own mount, and by default on the other one too; else
    there at the first open after the close. Servers are killed while writes are under way."""
    draw = random.Random(SEED)
    models = {f"model{number}": bytearray() for number in range(3)}
    kills = draw.sample(range(STEPS), max(1, STEPS // 150))
    for name in models:
        write(one(name), b"")
    for step in range(STEPS):
        name = draw.choice(sorted(models))
        model, where = models[name], f"seed {SEED}, step {step}"
        here, there = draw.sample((one(name), two(name)), 2)
        if draw.random() < 0.5 and step not in kills:
            assert read(here) == model, where
            continue
        if step in kills:  # now, for a child would close the file, and so wait for the server
            starter = subprocess.Popen(["sh", "-c", "cat; " + RESTART, CAPSTAN],
                                       stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        flags = draw.choice((os.O_WRONLY, os.O_RDWR)) | draw.choice((0, 0, 0, os.O_TRUNC))
        fd = os.open(here, flags)
        if flags & os.O_TRUNC:
            model.clear()
        watchers = [os.open(path, os.O_RDONLY) for path in (here, there)
                    if draw.random() < 0.5 and (path == here or WAY == "default")]
        for turn in range(draw.randrange(1, 6)):
            change(draw, fd, model)
            if step in kills and turn == 0:
                restart_a_server(draw, starter)
            for watcher in watchers if draw.random() < 0.5 else ():
                assert os.pread(watcher, 5 * MIB, 0) == model, where
            if draw.random() < 0.2:
                assert os.stat(here).st_size == len(model), where
        for other in fd, *watchers:
            os.close(other)
        os.utime(here, (1, 1))
        assert read(there) == model, where


TESTS = [sealed_files_are_read_once, cached_openings_count_as_use, mapped_pages_survive_an_open,
         a_listing_of_attributes_costs_one_request_a_file, names_are_current,
         a_lock_shows_removed_directories, a_rename_sends_buffered_writes,
         private_names_open_no_directory, moved_names_are_current,
         a_remade_directory_is_found, a_new_name_replaces_a_future_time, appends_are_whole,
         synchronous_writes_are_synced, locks_hand_mapped_pages_over]
if WAY == "default":
    TESTS += [copies_are_of_current_bytes]
else:
    TESTS += [unchanged_files_are_read_once, small_writes_are_merged, writes_arrive_without_a_close,
              errors_are_not_lost, locks_hand_writes_over, kept_names_do_no_harm,
              kept_names_open_no_directory, listings_tell_of_labels]
os.umask(0o022)
os.mkdir(one(""))
for test in *TESTS, two_mounts_keep_their_promise:
    print(f"{WAY}: {test.__name__}, seed {SEED}", flush=True)
    test()
