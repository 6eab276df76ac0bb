# SPDX-License-Identifier: BSD-3-Clause
"""The calls of views.py. As a program it serves them, pickled, on standard input and output.

    views_actor.py posix|mpi ROOT

Paths are relative to ROOT. An answer is (errno, value).
"""
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import pickle
import shutil
import stat
import subprocess
import sys
import tempfile
import time
from typing import Any, Callable, Iterator, Optional

Answer = tuple[int, Any]
User = tuple[int, int, list[int]]  # uid, gid, further groups


def as_user(user: User, job: Callable[[], Any]) -> Any:
    """Run a job in a child with that identity."""
    reading, writing = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.setgroups(user[2])
            os.setgid(user[1])
            os.setuid(user[0])
            os.write(writing, pickle.dumps(attempt(job)))
        finally:
            os._exit(0)
    os.close(writing)
    with open(reading, "rb") as pipe:
        error, value = pickle.load(pipe)
    os.waitpid(child, 0)
    if error:
        raise OSError(error, os.strerror(error))
    return value


def attempt(job: Callable[[], Any]) -> Answer:
    try:
        return 0, job()
    except OSError as error:
        return error.errno or errno.EIO, None


class Posix:
    """Calls on a mount, under the preload library, or on the oracle's local directory."""

    def __init__(self, root: str) -> None:
        self.root = root + "/"
        self.held = -1
        self.pages: Optional[mmap.mmap] = None

    @contextlib.contextmanager
    def opened(self, path: str, flags: int) -> Iterator[int]:
        descriptor = os.open(self.root + path, flags, 0o666)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def read(self, path: str) -> bytes:
        with open(self.root + path, "rb") as file:
            return file.read()

    def write(self, path: str, data: bytes, flags: int = os.O_CREAT | os.O_TRUNC) -> None:
        with self.opened(path, os.O_WRONLY | flags) as descriptor:
            os.write(descriptor, data)

    def copy_out(self, path: str) -> bytes:
        """Read as cp(1) does, which gives up if the file that it opens is not the one it saw."""
        seen = os.stat(self.root + path)
        with self.opened(path, os.O_RDONLY) as descriptor:
            if os.fstat(descriptor).st_ino != seen.st_ino:
                raise OSError(errno.ESTALE, "replaced while being copied")
            return os.read(descriptor, 1 << 20)

    def stat(self, path: str) -> tuple[int, int, int]:
        info = os.stat(self.root + path)
        is_file = stat.S_ISREG(info.st_mode)
        return (info.st_mode, info.st_size, info.st_nlink) if is_file else (0, 0, 0)

    def mtime(self, path: str) -> int:
        return os.stat(self.root + path).st_mtime_ns

    def set_mtime(self, path: str, ns: int) -> None:
        os.utime(self.root + path, ns=(ns, ns))

    def listdir(self, path: str) -> list[str]:
        return sorted(os.listdir(self.root + path))

    def mkdir(self, path: str) -> None:
        os.mkdir(self.root + path)

    def unlink(self, path: str) -> None:
        os.unlink(self.root + path)

    def remove_tree(self, path: str) -> None:
        shutil.rmtree(self.root + path)

    def rename(self, old: str, new: str) -> None:
        os.rename(self.root + old, self.root + new)

    def link(self, old: str, new: str) -> None:
        os.link(self.root + old, self.root + new, follow_symlinks=False)

    def symlink(self, path: str, text: str) -> None:
        os.symlink(text, self.root + path)

    def truncate(self, path: str, size: int) -> None:
        os.truncate(self.root + path, size)

    def chmod(self, path: str, mode: int) -> None:
        os.chmod(self.root + path, mode)

    def chown(self, path: str, uid: int, gid: int) -> None:
        os.chown(self.root + path, uid, gid)

    def look(self, path: str) -> tuple[bool, Answer]:
        return os.path.exists(self.root + path), attempt(lambda: self.read(path))

    def look_locked(self, path: str, lock: str, kind: str) -> tuple[bool, Answer]:
        """Look at a file while holding a lock of flock(2), of fcntl(2), or a file by O_EXCL."""
        with self.opened(lock, os.O_RDWR | os.O_CREAT | (kind == "excl") * os.O_EXCL) as held:
            if kind != "excl":
                (fcntl.flock if kind == "flock" else fcntl.lockf)(held, fcntl.LOCK_EX)
            seen = self.look(path)
        if kind == "excl":
            self.unlink(lock)
        return seen

    def enter(self, path: str) -> None:
        os.chdir("/" if path == "/" else self.root + path)

    def write_here(self, path: str) -> None:
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT))

    def hold(self, path: str, flags: int) -> None:
        self.held = os.open(self.root + path, flags, 0o666)

    def write_held(self, data: bytes) -> None:
        os.pwrite(self.held, data, 0)

    def read_held(self, extents: list[tuple[int, int]]) -> list[bytes]:
        return [os.pread(self.held, length, offset) for offset, length in extents]

    def change_held(self, offset: int, data: Optional[bytes]) -> None:
        """Write at an offset. None truncates the file there; no bytes allocate up to there."""
        if data is None:
            os.ftruncate(self.held, offset)
        elif data:
            os.pwrite(self.held, data, offset)
        else:
            os.posix_fallocate(self.held, 0, offset)

    def send_held(self) -> bytes:
        with tempfile.TemporaryFile() as out:
            os.sendfile(out.fileno(), self.held, 0, 1 << 20)
            return os.pread(out.fileno(), 1 << 20, 0)

    def read_held_by_aio(self, length: int) -> bytes:
        """Read by POSIX aio. The offsets in the control block are those of 64-bit glibc."""
        library = ctypes.CDLL(None, use_errno=True)
        library.aio_return.restype = ctypes.c_ssize_t
        data, block = ctypes.create_string_buffer(length), (ctypes.c_uint64 * 32)()
        block[0], block[2], block[3] = self.held, ctypes.addressof(data), length
        block[5] = 1 << 32  # SIGEV_NONE
        if library.aio_read(block) != 0:
            raise OSError(ctypes.get_errno(), "aio_read")
        while (error := library.aio_error(block)) == errno.EINPROGRESS:
            library.aio_suspend((ctypes.c_void_p * 1)(ctypes.addressof(block)), 1, None)
        if error:
            raise OSError(error, "aio_error")
        return data.raw[:library.aio_return(block)]

    def count_in_pages(self) -> int:
        """Add one to the first byte of the mapped file, under its lock."""
        self.pages = self.pages or mmap.mmap(self.held, 0)
        fcntl.flock(self.held, fcntl.LOCK_EX)
        count = self.pages[0] = self.pages[0] + 1
        self.pages.flush()
        fcntl.flock(self.held, fcntl.LOCK_UN)
        return count

    def release(self) -> None:
        if self.pages is not None:
            self.pages.close()
        self.pages = None
        os.close(self.held)

    def log(self, path: str, record: bytes, count: int, flags: int) -> None:
        """Write records one by one, while the file is open for reading too."""
        with self.opened(path, os.O_RDONLY), self.opened(path, os.O_WRONLY | flags) as log:
            for _ in range(count):
                os.write(log, record)

    def follow(self, path: str, size: int) -> bytes:
        """Read a growing file until it has this size."""
        data, deadline = bytearray(), time.monotonic() + 120
        with self.opened(path, os.O_RDONLY) as log:
            while len(data) < size and time.monotonic() < deadline:
                data += os.read(log, 1 << 18)
        return bytes(data)

    def run_as(self, user: User, path: str) -> int:
        """Run a copy of id(1), and return the user that it ran as."""
        return as_user(user, lambda: int(subprocess.check_output([self.root + path, "-u"])))

    def write_as(self, user: User, path: str, flags: int) -> None:
        def write() -> None:
            with self.opened(path, flags) as descriptor:
                os.write(descriptor, b"new")

        as_user(user, write)


class Mpi:
    """The calls that MPI-IO has, by one rank."""

    def __init__(self, root: str) -> None:
        from mpi4py import MPI
        self.mpi, self.root = MPI, root + "/"

    @contextlib.contextmanager
    def with_errno(self) -> Iterator[None]:
        try:
            yield
        except self.mpi.Exception as error:
            is_missing = error.Get_error_class() == self.mpi.ERR_NO_SUCH_FILE
            raise OSError(errno.ENOENT if is_missing else errno.EIO, str(error)) from error

    def read(self, path: str) -> bytes:
        with self.with_errno():
            file = self.mpi.File.Open(self.mpi.COMM_SELF, self.root + path)
            data = bytearray(file.Get_size())
            file.Read_at(0, data)
            file.Close()
            return bytes(data)

    def write(self, path: str, data: bytes) -> None:
        with self.with_errno():
            file = self.mpi.File.Open(self.mpi.COMM_SELF, self.root + path,
                                      self.mpi.MODE_WRONLY | self.mpi.MODE_CREATE)
            file.Set_size(0)
            file.Write_at(0, data)
            file.Close()

    def hold(self, path: str, flags: int) -> None:
        assert flags == os.O_RDONLY
        self.held = self.mpi.File.Open(self.mpi.COMM_SELF, self.root + path)

    def read_held(self, extents: list[tuple[int, int]]) -> list[bytes]:
        pieces, status = [], self.mpi.Status()
        for offset, length in extents:
            data = bytearray(length)
            self.held.Read_at(offset, data, status)
            pieces.append(bytes(data[:status.Get_count()]))
        return pieces

    def release(self) -> None:
        self.held.Close()

    def unlink(self, path: str) -> None:
        with self.with_errno():
            self.mpi.File.Delete(self.root + path)


def serve(calls: object) -> None:
    while sys.stdin.buffer.peek(1):
        name, arguments = pickle.load(sys.stdin.buffer)
        pickle.dump(attempt(lambda: getattr(calls, name)(*arguments)), sys.stdout.buffer)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    serve({"posix": Posix, "mpi": Mpi}[sys.argv[1]](sys.argv[2]))
