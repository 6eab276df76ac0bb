# SPDX-License-Identifier: BSD-3-Clause
"""What grants save, and what they cost others. Requests are counted at the servers.

Usage: grants.py CAPSTAN WORK PRELOAD, where WORK has the mounts default, cached, many.* and old.*
"""
import contextlib
import ctypes
import glob
import json
import mmap
import os
import pathlib
import resource
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

import numpy

CAPSTAN, WORK, PRELOAD = sys.argv[1:4]
DEFAULT, CACHED = f"{WORK}/default", f"{WORK}/cached"
QUIET_SEC = 2.2  # after another client's change, until a grant is given again
TARGETS = 4


def run(*words: str) -> bytes:
    return subprocess.run(words, check=True, stdout=subprocess.PIPE).stdout


def counter(name: str) -> int:
    values: list[int] = []

    def see(pairs: dict[str, Any]) -> None:
        if isinstance(pairs.get(name), int):
            values.append(pairs[name])

    json.loads(run(CAPSTAN, "status", "--json"), object_hook=see)
    assert values, name
    return sum(values)


def counted(name: str, job: Callable[[], object]) -> int:
    """Return what a job adds to a counter, less what reading it adds."""
    first, before = counter(name), counter(name)
    job()
    return counter(name) - before - (before - first)


def wait_for_grants() -> None:
    """Removed files are freed 10 s later, which revokes the grants of their neighbours."""
    deadline = time.monotonic() + 300
    while counter("orphans") > 0:
        assert time.monotonic() < deadline, "removed files are not freed"
        time.sleep(0.5)
    time.sleep(QUIET_SEC)


@contextlib.contextmanager
def pages_locked(tree: str) -> Iterator[bool]:
    """Keep the kernel from reclaiming the files' pages. A mount can still drop them."""
    mlock = ctypes.CDLL(None).mlock
    mlock.argtypes = ctypes.c_void_p, ctypes.c_size_t
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with contextlib.ExitStack() as stack:
        is_locked = True
        for path in pathlib.Path(tree).rglob("*"):
            if path.is_file() and path.stat().st_size > 0:
                with path.open("rb") as file:
                    pages = mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
                stack.enter_context(pages)
                is_locked &= mlock(numpy.frombuffer(pages, "B").ctypes.data, len(pages)) == 0
        yield is_locked


def count_repeated(what: str, job: Callable[[], object]) -> tuple[int, int]:
    """Return the requests of a job whose leases have ended, and the reads among them.

    A mount that lends attributes renews its leases every 0.4 s. Those requests are deducted.
    """
    def timed() -> None:
        nonlocal seconds
        began = time.monotonic()
        job()
        seconds = int(time.monotonic() - began)

    seconds = 0
    time.sleep(1.1)
    before = counter("reads")
    requests = counted("requests", timed)
    reads = counter("reads") - before
    print(f"{what}: {requests} requests in {seconds} s, {reads} of them reads")
    return requests - int(TARGETS * seconds / 0.4), reads


def check_repeated(what: str, tree: str, job: Callable[[], object]) -> None:
    """The kernel may reclaim pages at any time, so reads count only while they are locked."""
    wait_for_grants()
    print(f"{what}: {counted('requests', job)} requests")
    requests, reads = count_repeated(f"{what}, again", job)
    assert requests - reads <= 30, what
    with pages_locked(tree) as is_locked:
        if is_locked:
            wait_for_grants()
            requests, _ = count_repeated(f"{what}, with locked pages", job)
            assert requests <= 30, what
        else:
            print(f"left out: the reads of {what}, which need more locked memory")


def second_import_is_cheap() -> None:
    shutil.copytree(os.path.dirname(numpy.__file__), f"{DEFAULT}/python/numpy",
                    ignore=shutil.ignore_patterns("tests", "*.pyi", "include"))
    for entry in os.scandir(f"{CACHED}/python/numpy"):  # a first contact gets no grants yet
        entry.stat()
    script = (f"import sys; sys.path.insert(0, '{CACHED}/python'); import numpy;"
              f"assert numpy.__file__.startswith('{CACHED}')")
    check_repeated("import numpy", f"{CACHED}/python",
                   lambda: run(sys.executable, "-B", "-c", script))


def second_status_is_cheap() -> None:
    git = ("git", "-c", "user.name=Test", "-c", "user.email=test@example.org",
           "-C", f"{CACHED}/tree")
    for i in range(300):
        os.makedirs(f"{CACHED}/tree/{i % 5}/{i % 30}", exist_ok=True)
        with open(f"{CACHED}/tree/{i % 5}/{i % 30}/{i}.c", "w") as file:
            file.write(f"{i}\n")
    time.sleep(1)  # git reads files again that are as young as its index
    for command in (["init", "-q"], ["add", "."], ["commit", "-qm", "All"], ["status"]):
        run(*git, *command)
    check_repeated("git status", f"{CACHED}/tree", lambda: run(*git, "status"))
    with open(f"{DEFAULT}/tree/0/0/0.c", "a") as file:
        file.write("more\n")
    assert run(*git, "status", "--short") == b" M 0/0/0.c\n"


def a_create_is_one_request() -> None:
    def create() -> None:
        for i in range(400):
            os.close(os.open(f"{DEFAULT}/own/{i}", os.O_CREAT | os.O_WRONLY))

    def remove() -> None:
        for i in range(400):
            os.unlink(f"{DEFAULT}/own/{i}")

    os.mkdir(f"{DEFAULT}/own")
    made = counted("requests", create)
    recalls = counted("recalls", remove)
    print(f"400 creates: {made} requests; their removal: {recalls} recalls")
    assert made < 1.25 * 400 and recalls < 40


def a_new_directory_needs_no_lookups() -> None:
    """Each target lists it once. Lookups would add six requests for each directory."""
    def fill() -> None:
        for i in range(20):
            os.mkdir(f"{DEFAULT}/own/{i}")
            for name in range(12):
                os.mknod(f"{DEFAULT}/own/{i}/{name}")

    requests, _ = count_repeated("20 directories of 12 files", fill)
    assert requests < 20 * 23


def attributes_come_in_pages() -> None:
    """No page has the attributes of a name that a split has moved away from its file. Each of
    the first directory's first 128 names can so cost two requests. The next one splits at once."""
    limits = {"many": 2 * 128 + 100, "more": 100}
    for name in limits:
        os.mkdir(f"{DEFAULT}/{name}")
        for i in range(1000):
            with open(f"{DEFAULT}/{name}/{i}", "wb") as file:
                file.write(bytes(i))
    wait_for_grants()
    for name, limit in limits.items():
        sizes: list[int] = []
        count = counted("requests", lambda: sizes.extend(
            os.stat(f"{CACHED}/{name}/{i}").st_size for i in range(1000)))
        print(f"1,000 first stats in {name}: {count} requests")
        assert sizes == list(range(1000)) and count < limit


def only_dense_lookups_fetch_pages() -> None:
    """`ls -l` gets its attributes in pages at once. A search for a pattern gets no others."""
    def stat_all(directory: str, names: list[str]) -> int:
        return counted("requests", lambda: [os.stat(f"{CACHED}/{directory}/{name}")
                                            for name in names])

    for directory in "dense", "sparse":
        os.makedirs(f"{DEFAULT}/{directory}-parent/d")
        for i in range(2000):
            os.mknod(f"{DEFAULT}/{directory}-parent/d/{i}")
    wait_for_grants()
    dense = stat_all("dense-parent/d", os.listdir(f"{CACHED}/dense-parent/d"))
    names = os.listdir(f"{CACHED}/sparse-parent/d")[1000:]  # The first page has attributes.
    stat_all("sparse-parent/d", [name for name in names if int(name) % 16 == 0])
    others = stat_all("sparse-parent/d", [name for name in names if int(name) % 16 == 8][:30])
    print(f"2,000 stats of a listing: {dense} requests; 30 after a search: {others}")
    assert dense < 100 and others >= 30


def the_preload_library_fetches_ahead() -> None:
    """Its cache shows each change, also one that has passed the stopped program."""
    def sizes() -> int:
        assert program.stdin and program.stdout
        print(file=program.stdin, flush=True)
        return int(program.stdout.readline())

    script = """import os, sys
for _ in sys.stdin:
    print(sum(os.stat("/capstan/more/" + name).st_size for name in os.listdir("/capstan/more")),
          flush=True)"""
    with subprocess.Popen([sys.executable, "-c", script], env={**os.environ, "LD_PRELOAD": PRELOAD},
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        count, total = counted("requests", sizes), sum(range(1000))
        print(f"1,000 first stats under the preload library: {count} requests")
        assert count < 500 and sizes() == total
        os.truncate(f"{DEFAULT}/more/1", 5000)
        assert sizes() == (total := total + 4999)
        os.unlink(f"{DEFAULT}/more/500")
        assert sizes() == (total := total - 500)
        program.send_signal(signal.SIGSTOP)
        try:
            os.rename(f"{DEFAULT}/many/7", f"{DEFAULT}/more/900")
        finally:
            program.send_signal(signal.SIGCONT)
        assert sizes() == total - 900 + 7


def a_picture_costs_one_read() -> None:
    """These are PIL's calls. Such pages have no version from the servers, but only the grant."""
    def epoch() -> None:
        for i in range(100):
            with open(f"{CACHED}/pictures/{i}", "rb") as file:
                assert file.read(16) + file.read(65536) + file.read(65536) == data

    os.mkdir(f"{DEFAULT}/pictures")
    for turn in range(2):
        data = os.urandom(110_000)
        for i in range(100):
            with open(f"{DEFAULT}/pictures/{i}", "r+b" if turn else "wb") as file:
                file.write(data)
            os.utime(file.name, (1, 1))
        time.sleep(QUIET_SEC - 1.1)
        requests, _ = count_repeated("100 pictures", epoch)
        assert requests <= 200 or turn > 0


def a_busy_neighbor_leaves_a_large_file_cached() -> None:
    """The log and the shard lie in one group of inodes. A granted file has small blocks."""
    def is_granted(name: str) -> bool:
        log.write_bytes(b"line")
        with open(f"{WORK}/many.2/beside/{name}", "rb", 0) as file:
            assert file.read(3) == b"old"
            return os.fstat(file.fileno()).st_blksize == 4096

    os.mkdir(f"{DEFAULT}/beside")
    paths = [pathlib.Path(f"{DEFAULT}/beside/{i}") for i in range(24)]
    for path in paths:
        path.touch()
    groups = [path.stat().st_ino // 64 for path in paths]
    log, *_, shard = [path for path, group in zip(paths, groups)
                      if group == max(groups, key=groups.count)]
    shard.write_bytes(b"old" * (1 << 20))
    time.sleep(0.3)
    assert any(is_granted(shard.name) for _ in range(50))
    with open(f"{WORK}/many.2/beside/{shard.name}", "rb", 0) as file, shard.open("r+b", 0) as other:
        for at in 3 << 19, 0:
            assert os.pread(file.fileno(), 3, at) == b"old"
            os.pwrite(other.fileno(), b"new", at)
            assert os.pread(file.fileno(), 3, at) == b"new"


def look(mount: str, name: str) -> tuple[int, list[str], bool]:
    return (os.stat(f"{mount}/{name}/file").st_size, sorted(os.listdir(f"{mount}/{name}")),
            os.path.exists(f"{mount}/{name}/new"))


def hold_grants(mounts: list[str], name: str) -> None:
    os.makedirs(f"{DEFAULT}/{name}", exist_ok=True)
    open(f"{DEFAULT}/{name}/file", "w").close()
    time.sleep(QUIET_SEC)
    for _ in range(3):  # a mount first makes itself known to each target
        for mount in mounts:
            look(mount, name)


def change(mount: str, name: str) -> None:
    with open(f"{mount}/{name}/file", "a") as file:
        file.write("x")
    os.mkdir(f"{mount}/{name}/new")


def old_clients_cause_recalls() -> None:
    for number, old in enumerate(glob.glob(f"{WORK}/old.*")):
        hold_grants([CACHED], f"old{number}")
        change(old, f"old{number}")
        assert look(CACHED, f"old{number}") == (1, ["file", "new"], True)


def many_mounts_answer() -> None:
    def look_and_change() -> None:
        for mount in mounts:
            look(mount, "shared")
        began = time.monotonic()
        change(DEFAULT, "shared")
        print(f"two changes beside {len(mounts)} mounts: {time.monotonic() - began:.3f} s")

    mounts = glob.glob(f"{WORK}/many.*")
    hold_grants(mounts, "shared")
    assert counted("recalls", look_and_change) > 0
    assert all(look(mount, "shared") == (1, ["file", "new"], True) for mount in mounts)
    hold_grants(mounts, "idle")
    time.sleep(1.5)
    idle = counted("requests", lambda: time.sleep(2))
    print(f"{len(mounts)} idle mounts: {idle} requests")
    assert idle < len(mounts) / 2  # the servers' own
    assert counted("recalls", lambda: change(DEFAULT, "idle")) < len(mounts) / 2  # its own
    assert all(look(mount, "idle") == (1, ["file", "new"], True) for mount in mounts)


def daemon_of(mount: str) -> int:
    for path in glob.glob("/proc/[0-9]*/cmdline"):
        with contextlib.suppress(OSError), open(path) as words:
            line = words.read()
            if line.endswith(f"\0{mount}\0") and "capstan-fuse\0" in line:
                return int(path.split("/")[2])
    raise AssertionError(mount)


@contextlib.contextmanager
def statting(path: str) -> Iterator[None]:
    """Let two other processes stat a file all the time."""
    loop = "import os, sys\nprint(flush=True)\nwhile True: os.stat(sys.argv[1])"
    others = [subprocess.Popen([sys.executable, "-c", loop, path], stdout=subprocess.PIPE)
              for _ in range(2)]
    try:
        assert all(other.stdout and other.stdout.readline() for other in others)
        yield
    finally:
        for other in others:
            other.kill()
            other.communicate()


def old_replies_displace_no_new_ones() -> None:
    for reader in DEFAULT, CACHED, f"{WORK}/many.1":
        with open(f"{DEFAULT}/growing", "wb", buffering=0) as log, statting(f"{reader}/growing"):
            for size in range(1, 601):
                log.write(b"x")
                with open(f"{reader}/growing", "rb", buffering=0) as file:
                    seen = file.seek(0, os.SEEK_END) if size % 2 else len(file.read(1000))
                assert seen == size, (reader, seen, size)


def an_opening_has_the_new_size() -> None:
    """Mappings, sendfile(2) and RWF_APPEND go by the kernel's size, and do not ask."""
    for reader in f"{WORK}/many.1", CACHED:
        with open(f"{DEFAULT}/grown", "w+b", buffering=0) as log:
            os.close(os.open(f"{reader}/grown", os.O_RDONLY))
            log.write(b"x" * 9000)
            time.sleep(1.1 if reader == CACHED else 0)
            fd = os.open(f"{reader}/grown", os.O_RDWR)
            os.pwritev(fd, [b"z"], 0, os.RWF_APPEND)
            os.close(fd)
            assert os.pread(log.fileno(), 10000, 0) == b"x" * 9000 + b"z", reader
        os.unlink(f"{DEFAULT}/grown")


def a_links_attributes_are_current() -> None:
    os.symlink("nowhere", f"{DEFAULT}/link")
    for seconds in 1000, 2000, 3000:
        os.utime(f"{DEFAULT}/link", (seconds, seconds), follow_symlinks=False)
        assert os.lstat(f"{CACHED}/link").st_mtime == seconds


def a_stopped_mount_is_passed() -> None:
    daemon = daemon_of(CACHED)
    hold_grants([CACHED], "stopped")
    os.kill(daemon, signal.SIGSTOP)
    try:
        began = time.monotonic()
        change(DEFAULT, "stopped")
        print(f"two changes beside a stopped mount: {time.monotonic() - began:.3f} s")
    finally:
        os.kill(daemon, signal.SIGCONT)
    assert look(CACHED, "stopped") == (1, ["file", "new"], True)


for check in (a_create_is_one_request, a_new_directory_needs_no_lookups,
              second_import_is_cheap, second_status_is_cheap,
              attributes_come_in_pages, the_preload_library_fetches_ahead,
              only_dense_lookups_fetch_pages, a_picture_costs_one_read,
              a_busy_neighbor_leaves_a_large_file_cached,
              old_clients_cause_recalls, many_mounts_answer,
              old_replies_displace_no_new_ones, a_links_attributes_are_current,
              an_opening_has_the_new_size, a_stopped_mount_is_passed):
    check()
