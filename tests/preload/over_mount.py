# SPDX-License-Identifier: BSD-3-Clause
"""For test_over_mount.sh: over_mount.py WAY PREFIX OTHER_MOUNT."""
from __future__ import annotations

import array
import ctypes
import fcntl
import mmap
import multiprocessing
import os
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from typing import BinaryIO, Callable

MIB = 1 << 20
DATA = random.Random(1).randbytes(2 * MIB)
LARGE, PIECE = random.Random(2).randbytes(5 * MIB), 20_000
ATTR_BYPASS = 0xC008CA70
unwrapped = ctypes.CDLL("libc.so.6")  # as direct system calls, these pass the library by
way, prefix, other = sys.argv[1:]


def written(name: str) -> int:
    fd = os.open(name, os.O_RDWR | os.O_CREAT)
    assert os.write(fd, DATA) == len(DATA)
    return fd


def contents(name: str) -> bytes:
    with open(f"{other}/{way}/{name}", "rb") as file:
        return file.read()


def test_the_mount_serves_reads() -> None:
    """The kernel tells inotify of each read that it serves."""
    writer, watch = written("busy"), unwrapped.inotify_init1(os.O_NONBLOCK)
    fd = os.open("busy", os.O_RDONLY)
    assert unwrapped.inotify_add_watch(watch, b"busy", 1) >= 0  # IN_ACCESS
    assert os.read(fd, len(DATA)) == DATA
    assert os.write(writer, b"end") == 3 and os.pread(fd, 9, len(DATA)) == b"end"
    os.close(writer)
    has_events = unwrapped.read(watch, ctypes.create_string_buffer(999), 999) > 0
    assert has_events
    assert os.lseek(fd, 0, os.SEEK_END) == os.fstat(fd).st_size == len(DATA) + 3
    os.unlink("busy")
    os.fsync(fd)
    assert os.pread(fd, len(DATA), 0) == DATA
    os.close(fd)


def unread(name: str) -> int:
    """Open a large file that this mount has not seen yet."""
    with open(f"{other}/{way}/{name}", "wb") as file:
        file.write(LARGE)
    return os.open(name, os.O_RDONLY)


def is_read_by_kernel(fd: int, length: int,
                      read: Callable[[int, int], bytes] = lambda *args: os.pread(*args, 0)) -> bool:
    watch = unwrapped.inotify_init1(os.O_NONBLOCK)
    assert unwrapped.inotify_add_watch(watch, b"/proc/self/fd/%d" % fd, 1) >= 0
    assert read(fd, length) == LARGE[:length]
    has_events = bool(unwrapped.read(watch, ctypes.create_string_buffer(999), 999) > 0)
    os.close(watch)
    return has_events


def test_only_a_first_pass_goes_past_the_mount() -> None:
    fd = unread("epochs")
    assert is_read_by_kernel(fd, len(LARGE)) == (way == "local")
    deadline = time.monotonic() + 120
    while not is_read_by_kernel(fd, len(LARGE)):  # until it is granted
        assert time.monotonic() < deadline
        time.sleep(0.3)
        fd = os.open("epochs", os.O_RDONLY)
    fd = unread("guarded")
    fcntl.flock(fd, fcntl.LOCK_SH)
    assert is_read_by_kernel(fd, MIB)


def test_the_mount_serves_shared_offsets() -> None:
    for number, share in enumerate([int, os.dup, lambda _: subprocess.run("true")]):
        fd = unread(f"offset{number}")
        share(fd)
        assert is_read_by_kernel(fd, MIB, os.read)


def test_a_writer_waits_for_the_lease() -> None:
    def is_leased() -> bool:
        word = ctypes.c_uint64(0)
        return bool(unwrapped.ioctl(fd, ctypes.c_ulong(ATTR_BYPASS), ctypes.byref(word)) == 0)

    for number in range(0 if way == "local" else 5):
        with open(f"{other}/{way}/leased{number}", "wb") as file:
            file.write(b"x")
        fd, began = os.open(f"leased{number}", os.O_RDONLY), time.monotonic()
        assert is_leased()
        with open(f"leased{number}", "ab"):
            assert time.monotonic() - began >= 0.01 and not is_leased()


def test_reads_past_the_mount_are_current() -> None:
    """Each change follows such a read at once. The files take turns with one number."""
    for name in ["remote", "buffered", "stored"] * 2:
        fd = unread(name)
        assert all(os.pread(fd, PIECE, i * PIECE) == LARGE[i * PIECE:][:PIECE] for i in range(8))
        with open(f"{other}/{way}/{name}" if name == "remote" else name, "r+b", 0) as file, \
                mmap.mmap(file.fileno(), 0) as pages:
            if name == "stored":
                pages[8 * PIECE:8 * PIECE + 3] = b"new"
            else:
                os.pwrite(file.fileno(), b"new", 8 * PIECE)
            assert os.pread(fd, PIECE, 8 * PIECE)[:3] == b"new", name
        unwrapped.close(fd)
        os.unlink(name)
    fd = unread("grown")
    with open(f"{other}/{way}/grown", "ab") as log:
        log.write(b"end")
    assert os.read(fd, 2 * len(LARGE)) == LARGE + b"end" and not os.read(fd, PIECE)
    assert os.lseek(fd, 0, os.SEEK_CUR) == len(LARGE) + 3


def test_reads_past_the_mount_share_an_offset() -> None:
    fd = unread("shared")
    code = (f"import os; print(flush=True); "
            f"os.write(1, b''.join(piece[:8] for piece in iter(lambda: os.read(0, {PIECE}), b'')))")
    heads = os.read(fd, PIECE)[:8]
    with subprocess.Popen([sys.executable, "-Sc", code], stdin=fd, stdout=subprocess.PIPE) as child:
        assert child.stdout and child.stdout.readline()
        heads += b"".join(piece[:8] for piece in iter(lambda: os.read(fd, PIECE), b""))
        heads += child.stdout.read()
    assert (sorted(heads[at:at + 8] for at in range(0, len(heads), 8))
            == sorted(LARGE[at:at + 8] for at in range(0, len(LARGE), PIECE)))


def test_followers_of_a_growing_file_get_each_byte_once() -> None:
    """Two readers of one offset wait at the end, while another mount appends numbers."""
    def follow(fd: int, to: BinaryIO) -> None:
        while True:
            is_last = is_whole[0]
            if not to.write(os.read(fd, PIECE)) and is_last:
                return

    numbers = array.array("Q", range(500_000))
    for kind in multiprocessing.get_context("fork").Process, threading.Thread:
        fd, is_whole = unread(kind.__name__), mmap.mmap(-1, 1)
        assert os.read(fd, len(LARGE)) == LARGE
        outputs = [tempfile.TemporaryFile(buffering=0) for _ in range(2)]
        readers = [kind(target=follow, args=(fd, output)) for output in outputs]
        for reader in readers:
            reader.start()
        with open(f"{other}/{way}/{kind.__name__}", "ab", 0) as log:
            for at in range(0, len(numbers), 4096):
                log.write(numbers[at:at + 4096])
        is_whole[0] = 1
        found = array.array("Q")
        for reader, output in zip(readers, outputs):
            reader.join()
            found.frombytes(os.pread(output.fileno(), 16 * MIB, 0))
        assert sorted(found) == list(numbers), kind


def test_mappings_agree_with_reads_and_writes() -> None:
    fd, call = written("mapped"), ctypes.CDLL(None).mmap  # Python's mmap would ask for the size
    call.restype = ctypes.POINTER(ctypes.c_char)
    memory = call(None, ctypes.c_size_t(len(DATA)), mmap.PROT_READ | mmap.PROT_WRITE,
                  mmap.MAP_SHARED, fd, ctypes.c_long(0))
    assert memory[:len(DATA)] == DATA
    for byte, own in (b"a", fd), (b"b", os.open("mapped", os.O_RDWR)):
        os.pwrite(own, byte * MIB, 0)
        assert memory[:MIB] == byte * MIB
        memory[MIB] = byte
        assert os.pread(own, MIB, MIB)[:1] == byte


def test_locks_hold_on_another_mount() -> None:
    def is_free(call: str) -> bool:
        code = f"from fcntl import *; {call}(open('{other}/{way}/locked', 'r+'), LOCK_EX | LOCK_NB)"
        said = subprocess.run([sys.executable, "-Sc", code], capture_output=True, text=True)
        assert said.returncode == 0 or "BlockingIOError" in said.stderr, said
        return said.returncode == 0

    fd = written("locked")
    for call in fcntl.flock, fcntl.lockf:
        call(fd, fcntl.LOCK_EX)
        assert not is_free(call.__name__)
        call(fd, fcntl.LOCK_UN)
        assert is_free(call.__name__)


def test_direct_calls_find_the_same_files() -> None:
    fd = written("temporary")
    assert unwrapped.write(fd, b"a", 1) == os.write(fd, b"b") == 1
    assert unwrapped.rename(b"temporary", b"final") == 0
    os.lseek(fd, 0, os.SEEK_SET)
    assert unwrapped.fcntl(fd, fcntl.F_SETFL, os.O_APPEND) == 0 and os.write(fd, b"c") == 1
    assert unwrapped.close(fd) == 0
    assert unwrapped.open(b"successor", os.O_RDWR | os.O_CREAT, 0o600) == fd
    os.write(fd, bytes(MIB))
    os.close(fd)
    assert contents("final") == DATA + b"abc" and contents("successor") == bytes(MIB)


def test_processes_share_an_offset() -> None:
    fd = written("log")
    child = os.fork()
    for _ in range(300):
        os.write(fd, b"p") if child else unwrapped.write(fd, b"c", 1)
    if child == 0:
        os._exit(os.write(fd, b"c" * MIB) != MIB)
    assert os.waitpid(child, 0)[1] == 0
    os.close(fd)
    assert bytes(sorted(contents("log")[len(DATA):])) == b"c" * (300 + MIB) + b"p" * 300


def test_forked_readers_get_each_byte_once() -> None:
    os.close(written("queue"))
    fd, (counts, told) = os.open("queue", os.O_RDONLY), os.pipe()
    os.read(fd, MIB)
    child = os.fork()
    count = sum(map(len, iter(lambda: os.read(fd, 512), b"")))
    if child == 0:
        os._exit(os.write(told, b"%d" % count) == 0)
    assert os.waitpid(child, 0)[1] == 0 and count + int(os.read(counts, 99)) == MIB


def test_spawned_readers_get_each_byte_once() -> None:
    os.close(written("records"))
    fd = os.open("records", os.O_RDONLY)
    os.read(fd, MIB)
    with subprocess.Popen(["sh", "-c", "echo; dd status=none | wc -c"], stdin=fd,
                          stdout=subprocess.PIPE) as child:
        assert child.stdout and child.stdout.readline()
        count = sum(map(len, iter(lambda: os.read(fd, 512), b"")))
        assert count + int(child.stdout.read()) == MIB


def test_the_kernel_knows_of_each_write() -> None:
    fd = written("known")
    os.pwritev(fd, [b"end"], 0, os.RWF_APPEND)
    code = ("import mmap; file = open('known', 'r+b'); pages = mmap.mmap(file.fileno(), 9); "
            "pages[:1] = b'm'; print(flush=True); input(); pages.flush()")
    with subprocess.Popen([sys.executable, "-Sc", code], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as mapper:
        assert mapper.stdout and mapper.stdout.readline()
        os.pwrite(fd, b"w", 1)
        mapper.communicate(b"\n")
    os.close(fd)
    assert contents("known") == b"mw" + DATA[2:] + b"end"


def test_programs_and_copies() -> None:
    source, target = written("source"), os.open("copy", os.O_WRONLY | os.O_CREAT)
    assert os.sendfile(target, source, MIB, 4096) == 4096
    os.close(target)
    assert contents("copy") == DATA[MIB:MIB + 4096]
    if not os.statvfs(".").f_flag & os.ST_NOEXEC:
        shutil.copy("/bin/echo", "echo")
        assert subprocess.check_output(["./echo", "hello"]) == b"hello\n"


os.mkdir(f"{prefix}/{way}")
os.chdir(f"{prefix}/{way}")
for name, test in list(globals().items()):
    if name.startswith("test_"):
        test()
