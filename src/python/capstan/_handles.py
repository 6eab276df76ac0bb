# SPDX-License-Identifier: BSD-3-Clause
"""Files of one process, without MPI: of a cluster by libcapstan, or local. Nothing here
is collective. What fails is an Error that names the file."""
from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import posixpath
import re
import shutil
import threading
from typing import Any, Iterator

import numpy

from capstan import _boxes, _client
from capstan._lib import Error

_BATCH = 64 << 20  # bytes; then other threads of the process get the session
# struct capstan_run
_RUN = numpy.dtype([("offset", "u8"), ("length", "u8"), ("stride", "u8"), ("count", "u8"),
                    ("memory", "u8"), ("mem_stride", "i8")])
# By which MPI-IO is told the file system: "ufs:/x" is /x.
MPI_PREFIX = re.compile("^(daos|gpfs|ime|lustre|nfs|panfs|pvfs2|testfs|ufs|xfs|quobyte):",
                        re.IGNORECASE)


def _local(path: str) -> str:
    return MPI_PREFIX.sub("", path)


@contextlib.contextmanager
def trying(verb: str, path: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Error(-(error.errno or errno.EIO),
                    f"cannot {verb} {path}: {error.strerror or error}") from error


def identify(path: str | os.PathLike) -> Any:
    """Equal on ranks that mean the same file. Hosts may have different local files of one
    name."""
    name = os.fsdecode(path)
    if _client.is_remote(name):
        return _client.strip(name)
    try:
        stat = os.stat(_local(name))
    except OSError:
        return name
    return name, stat.st_ino, stat.st_size, stat.st_mtime_ns


def resolve(path: str) -> int | None:
    """The inode that a path leads to now, if any."""
    with trying("look up", path), contextlib.suppress(FileNotFoundError):
        if not _client.is_remote(name := _client.direct(path)):
            return os.stat(_local(path)).st_ino
        inode = ctypes.c_uint64()
        _client.session().call("resolve", _client.strip(name), 0, inode)
        return inode.value
    return None


def make_parents(path: str) -> None:
    with trying("make the directory of", path):
        if not _client.is_remote(path):
            os.makedirs(os.path.dirname(_local(path)) or ".", exist_ok=True)
            return
        parent = "/"
        for name in _client.strip(path).split("/")[1:-1]:
            parent = posixpath.join(parent, name)
            with contextlib.suppress(FileExistsError):
                _client.session().call("mkdir", parent, 0)


def _open_to_write(path: str, flags: int) -> int:
    """A sealed file on a mount is first replaced by a copy."""
    try:
        return os.open(path, flags | os.O_CREAT, 0o666)
    except PermissionError as error:
        if error.errno != errno.EPERM or not os.path.isfile(path):
            raise
    path = os.path.realpath(path)
    copy = f"{os.path.dirname(path)}/.capstan-unseal-{os.urandom(6).hex()}"
    with open(path, "rb") as sealed, _client.create_successor(copy, path) as file:
        try:
            shutil.copyfileobj(sealed, file, 1 << 20)
            file.flush()
            os.fsync(file.fileno())
            os.replace(copy, path)
        except BaseException:
            os.unlink(copy)
            raise
        file.seek(0)
        return os.dup(file.fileno())


class Handle:
    """An open file. One that is opened for writing is made if it is missing, and unsealed
    if it is sealed."""

    def __init__(self, path: str, is_writable: bool = False):
        # Servers do not know that a view shows a directory read-only.
        may_bypass = (not is_writable or _client.is_remote(path)
                      or os.access(os.path.dirname(os.path.realpath(path)), os.W_OK))
        name = _client.direct(path) if may_bypass else path
        self.path, self._is_remote = path, _client.is_remote(name)
        self._file: Any
        with trying("open", path):
            if self._is_remote:
                self._file = _client.File(name, "c+" if is_writable else "r", is_background=(
                    is_writable and threading.current_thread() is not threading.main_thread()))
            else:
                self._file = open(_local(path), "r+b" if is_writable else "rb", 0,
                                  opener=_open_to_write if is_writable else None)

    def inode(self) -> int:
        return self._file.inode() if self._is_remote else os.fstat(self._file.fileno()).st_ino

    def size(self) -> int:
        with trying("ask the size of", self.path):
            return self._file.seek(0, os.SEEK_END)

    def sync(self) -> None:
        with trying("sync", self.path):
            if self._is_remote:
                self._file.sync()
            else:
                os.fsync(self._file.fileno())

    def _move_remote(self, runs: _boxes.Runs, is_write: bool) -> int:
        # Two runs at least: after single ones the client would read other ranks' bytes ahead.
        runs, _ = _boxes.cut(runs, min(_BATCH, max(int(runs.size[0]) - 1, 1))
                             if len(runs.at) == 1 else _BATCH)
        table = numpy.zeros(len(runs.at), _RUN)
        table["offset"], table["length"], table["memory"] = runs
        table["count"] = 1
        batch = (numpy.cumsum(runs.size) - runs.size) // _BATCH
        total, done = 0, ctypes.c_uint64()
        for part in numpy.split(table, numpy.flatnonzero(numpy.diff(batch)) + 1):
            self._file.call("writev" if is_write else "readv", part.ctypes.data, len(part),
                            done)
            total += done.value
        return total

    def _move_local(self, runs: _boxes.Runs, is_write: bool) -> int:
        call, total = os.pwritev if is_write else os.preadv, 0
        for at, size, address in zip(*(array.tolist() for array in runs)):
            memory, done, got = _boxes.memory(address, size).data, 0, 1
            while done < size and got > 0:
                got = call(self._file.fileno(), [memory[done:]], at + done)
                done += got
            total += done
        return total

    def move(self, boxes: Any, is_write: bool = False) -> None:
        """Read boxes, or write them, whole."""
        runs = _boxes.collect(boxes)
        wanted = int(runs.size.sum())
        if wanted == 0:
            return
        with trying("write" if is_write else "read", self.path):
            got = (self._move_remote if self._is_remote else self._move_local)(runs, is_write)
        if got != wanted:
            raise Error(-errno.EIO, f"{self.path}: {got} bytes of {wanted} from "
                                    f"{runs.at[0]} on")

    def close(self) -> None:
        with trying("close", self.path):
            self._file.close()
