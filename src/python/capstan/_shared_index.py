# SPDX-License-Identifier: BSD-3-Clause
"""Holds an index once on a node, for processes that share nothing else: the workers of a
DataLoader, and ranks without MPI.

    1. A process locks the index's first byte in the user's lock file, which is empty.
    2. If another process has a lock on the second byte, that one holds the index in a file in
       memory (memfd_create(2)), which is opened through /proc. Else this process reads it.
    3. It takes a shared lock on the second byte, and releases the first.

The kernel drops the locks with their process, and the memory with its last user, so a kill
leaves nothing behind. Where a step fails, as between containers, a process has its own copy.
It has one also of an index that is too small to be worth a descriptor.
"""
from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import functools
import hashlib
import mmap
import os
import resource
import struct
import threading
import time
import weakref
from typing import Any, Iterator, NamedTuple

import numpy

from capstan import _client, _lib

_SHARED_MIN = 1 << 16  # bytes
_HEADER_SIZE = 64
_READ_SIZE = 16 << 20
# How long another process may take to read an index: it may have been stopped.
_WAIT_SECONDS, _WAIT_BYTES_A_SECOND = 60, 20e6
_FLOCK = struct.Struct("hhqqi4x")  # struct flock of Linux
# conda's Python lacks these names.
_MFD_CLOEXEC, _MFD_ALLOW_SEALING, _F_ADD_SEALS, _F_GET_SEALS = 1, 2, 1033, 1034
_READY = 7  # F_SEAL_SEAL, F_SEAL_SHRINK and F_SEAL_GROW mark an index that was checked

_held: weakref.WeakValueDictionary[int, numpy.ndarray] = weakref.WeakValueDictionary()
_threads = threading.Lock()  # locks on files do not exclude threads


def _after_fork() -> None:
    global _threads
    _threads = threading.Lock()


os.register_at_fork(after_in_child=_after_fork)


@functools.lru_cache(None)
def _lock_file() -> int:
    """It is never closed, for that would drop all locks of the process."""
    flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW
    try:
        return os.open(f"/dev/shm/capstan-indexes-{os.geteuid()}", flags, 0o600)
    except OSError:
        return os.open(f"/tmp/capstan-indexes-{os.geteuid()}", flags, 0o600)


def _lock(kind: int, byte: int) -> None:
    fcntl.lockf(_lock_file(), kind, 1, byte)


@contextlib.contextmanager
def _turn(key: int, size: int) -> Iterator[None]:
    """Wait for a process that is reading the same index."""
    deadline = time.monotonic() + _WAIT_SECONDS + size / _WAIT_BYTES_A_SECOND
    while time.monotonic() < deadline:
        try:
            _lock(fcntl.LOCK_EX | fcntl.LOCK_NB, key)
            break
        except BlockingIOError:
            time.sleep(0.01)
        except OSError:
            break
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            _lock(fcntl.LOCK_UN, key)


def _withdraw(key: int) -> None:
    if key not in _held:
        with contextlib.suppress(OSError):
            _lock(fcntl.LOCK_UN, key + 1)


def _name(key: int) -> str:
    return f"capstan-index-{key:x}"


def _map(fd: int, access: int) -> numpy.ndarray:
    """The mapping keeps a duplicate of the descriptor, which other processes find."""
    return numpy.frombuffer(mmap.mmap(fd, 0, access=access), numpy.uint8)


def _map_from(pid: int, key: int) -> numpy.ndarray | None:
    for number in os.listdir(f"/proc/{pid}/fd"):
        path, name = f"/proc/{pid}/fd/{number}", f"/memfd:{_name(key)} "
        with contextlib.suppress(FileNotFoundError):
            if not os.readlink(path).startswith(name):
                continue
            with open(path, "rb", 0) as file:
                fd = file.fileno()  # the number may have been reused meanwhile
                if os.readlink(f"/proc/self/fd/{fd}").startswith(name) and \
                        os.fstat(fd).st_uid == os.geteuid() and \
                        fcntl.fcntl(fd, _F_GET_SEALS) & _READY == _READY:
                    return _map(fd, mmap.ACCESS_READ)
    return None


def _find(key: int) -> numpy.ndarray | None:
    """The memory of another process that holds the index."""
    with contextlib.suppress(OSError):
        asked = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, key + 1, 1, 0)
        kind, _, _, _, pid = _FLOCK.unpack(fcntl.fcntl(_lock_file(), fcntl.F_GETLK, asked))
        if kind != fcntl.F_UNLCK:
            return _map_from(pid, key)
    return None


def _read(file: Any, size: int, memory: numpy.ndarray) -> int:
    file.seek(0)
    for at in range(0, size, _READ_SIZE):
        piece = memory[at:min(at + _READ_SIZE, size)]
        if file.readinto(piece) != len(piece):
            return -errno.EPROTO
    return _lib.library.capstan_samples_prepare(memory.ctypes.data, size)


def _read_own(file: Any, size: int) -> tuple[int, numpy.ndarray]:
    memory = numpy.zeros(_lib.library.capstan_samples_room(size), numpy.uint8)
    return _read(file, size, memory), memory


def _read_shared(file: Any, size: int, key: int) -> tuple[int, numpy.ndarray]:
    create = getattr(ctypes.CDLL(None), "memfd_create", lambda *_: -1)
    fd = create(_name(key).encode(), _MFD_CLOEXEC | _MFD_ALLOW_SEALING)
    if fd < 0:
        return _read_own(file, size)
    try:
        try:
            os.ftruncate(fd, _lib.library.capstan_samples_room(size))
            memory = _map(fd, mmap.ACCESS_WRITE)
        except OSError:  # as with `ulimit -f`
            return _read_own(file, size)
        rc = _read(file, size, memory)
        if rc == 0:
            fcntl.fcntl(fd, _F_ADD_SEALS, _READY)
        return rc, memory
    finally:
        os.close(fd)


def _key(file: Any, header: bytes, size: int) -> int:
    """An even offset in the lock file, for this version of this index."""
    if isinstance(file.raw, _client.File):
        remote = _client.session().stat(file.raw.name)
        version = remote.ino, remote.mtime_ns
    else:
        local = os.fstat(file.fileno())
        version = local.st_ino, local.st_mtime_ns
    digest = hashlib.sha256(header + repr((size, version)).encode()).digest()
    return int.from_bytes(digest[:8], "little") >> 3 << 1


def _least_shared() -> int:
    """The size of the smallest index that is worth another descriptor. It doubles with every few
    that are held. So large indexes are always shared, and those up to 4 GiB take an eighth of the
    process's descriptors at most."""
    each = min(resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 128, 16)
    return _SHARED_MIN << len(_held) // max(each, 1)


class Offer(NamedTuple):
    """A process's index, for a child that it spawns."""
    header: bytes
    source: int | numpy.ndarray  # its key, or its memory if that is not shared


def offer(header: bytes, memory: numpy.ndarray) -> Offer:
    keys = [key for key, held in _held.items() if held is memory]
    return Offer(header, keys[0] if keys else memory)


def take(offered: Offer | None) -> tuple[int, bytes, numpy.ndarray] | None:
    """As load(), whatever has the index's name by now. None: it is out of reach."""
    if offered is None:
        return None
    memory = _find(offered.source) if isinstance(offered.source, int) else offered.source
    return None if memory is None else (0, offered.header, memory)


def load(file: Any) -> tuple[int, bytes, numpy.ndarray]:
    """The result of capstan_samples_prepare(), the index's header, and its memory."""
    header, size = file.read(_HEADER_SIZE), file.seek(0, os.SEEK_END)
    if size < _least_shared():
        rc, own = _read_own(file, size)
        return rc, header, own
    key, rc = _key(file, header, size), 0
    with _threads, _turn(key, size):
        memory = _held.get(key)
        if memory is None:
            memory = _find(key)
        if memory is None:
            rc, memory = _read_shared(file, size, key)
        if rc == 0 and key not in _held:
            _held[key] = memory
            weakref.finalize(memory, _withdraw, key)
        if rc == 0:
            with contextlib.suppress(OSError):
                _lock(fcntl.LOCK_SH | fcntl.LOCK_NB, key + 1)
    return rc, header, memory
