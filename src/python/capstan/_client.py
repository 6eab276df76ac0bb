# SPDX-License-Identifier: BSD-3-Clause
"""Files of a cluster without MPI: libcapstan through ctypes.

A process has one session, made when it is first needed, and so has a child that
was forked: the parent's is not its to use. Calls of several threads take turns.
So saves in the background and loaders, whose calls are long, have sessions of their own.
What fails is an OSError with the file's name, as for files of this machine.
"""
from __future__ import annotations

import atexit
import collections
import contextlib
import ctypes
import errno
import functools
import io
import itertools
import os
import sys
import threading
import time
from typing import Any, Callable, Iterator

import numpy

from capstan import _find

PREFIX = "capstan:"
READ, WRITE, CREATE, EXCL, TRUNCATE, UNSEAL = 1, 2, 4, 8, 16, 256
TYPES = {1: "file", 2: "directory", 3: "link"}
# struct capstan_piece: bytes of a file, and where they go in memory
PIECE = numpy.dtype([("file", "u8"), ("offset", "u8"), ("length", "u8"),
                     ("memory", "u8"), ("done", "u8")])
# struct capstan_piece_sum
PIECE_SUM = numpy.dtype([("length", "u8"), ("crc32c", "u4"), ("has_matched", "?")], align=True)
_COMMIT_WAIT, _COMMIT_SOON = 1, 2
_HANDLE_SIZE = 512  # struct capstan_handle
_pointer = ctypes.c_void_p


class _Options(ctypes.Structure):
    _fields_ = [("cluster_file", ctypes.c_char_p), ("timeout_ms", ctypes.c_uint32)]


class Stat(ctypes.Structure):
    _fields_ = [
        ("ino", ctypes.c_uint64),
        ("type", ctypes.c_int),
        ("mode", ctypes.c_uint32),
        ("uid", ctypes.c_uint32),
        ("gid", ctypes.c_uint32),
        ("nlink", ctypes.c_uint32),
        ("size", ctypes.c_uint64),
        ("atime_ns", ctypes.c_int64),
        ("mtime_ns", ctypes.c_int64),
        ("ctime_ns", ctypes.c_int64),
        ("rdev", ctypes.c_uint64),
        ("stripe_size", ctypes.c_uint32),
        ("width", ctypes.c_uint16),
        ("is_striped", ctypes.c_bool),
        ("is_partial", ctypes.c_bool),
    ]


class _Dirent(ctypes.Structure):
    _fields_ = [
        ("name", ctypes.c_char_p),
        ("stat", Stat),
        ("has_size", ctypes.c_bool),
        ("cookie", ctypes.c_uint64),
    ]


class _Place(ctypes.Structure):
    _fields_ = [("path", ctypes.c_char * 4200), ("cluster_file", ctypes.c_char * 4200)]


class _Layout(ctypes.Structure):
    _fields_ = [("stripe_size", ctypes.c_uint32), ("width", ctypes.c_uint16),
                ("mode", ctypes.c_uint32)]


class _RightsTarget(ctypes.Structure):
    _fields_ = [("session", _pointer), ("path", ctypes.c_char_p), ("fd", ctypes.c_int),
                ("ino", ctypes.c_uint64)]


@functools.lru_cache(None)
def _load() -> ctypes.CDLL:
    library = _find.load("libcapstan.so.0")
    text, size, u64 = ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64
    out = ctypes.POINTER
    for name, result, arguments in (
            ("session_open", ctypes.c_int, [out(_Options), out(_pointer)]),
            ("open_error", text, []),
            ("session_error", text, [_pointer]),
            ("errno", ctypes.c_int, [ctypes.c_int]),
            ("file_open", ctypes.c_int,
             [_pointer, text, ctypes.c_uint, _pointer, out(_pointer)]),
            ("session_keep_files", None, [_pointer]),
            ("session_renew", ctypes.c_uint32, [_pointer]),
            ("session_set_resident_only", None, [_pointer, ctypes.c_bool]),
            ("file_opened", ctypes.c_int, [_pointer, out(_pointer)]),
            ("opened_open", ctypes.c_int, [_pointer, _pointer, ctypes.c_uint, out(_pointer)]),
            ("opened_free", None, [out(_pointer)]),
            ("file_handle", None, [_pointer, text]),
            ("handle_open", ctypes.c_int, [_pointer, text, text, out(_pointer)]),
            ("file_close", ctypes.c_int, [out(_pointer)]),
            ("file_read", ctypes.c_int, [_pointer, u64, _pointer, size, out(size)]),
            ("file_open_many", ctypes.c_int,
             [_pointer, out(text), size, out(_pointer), out(size)]),
            ("gather_start_summed", ctypes.c_int,
             [_pointer, _pointer, _pointer, size, out(_pointer)]),
            ("gather_wait", ctypes.c_int, [out(_pointer)]),
            ("file_write", ctypes.c_int, [_pointer, u64, _pointer, size, out(size)]),
            ("file_readv", ctypes.c_int, [_pointer, _pointer, size, out(u64)]),
            ("file_writev", ctypes.c_int, [_pointer, _pointer, size, out(u64)]),
            ("file_append", ctypes.c_int, [_pointer, _pointer, size, out(u64)]),
            ("file_size", ctypes.c_int, [_pointer, out(u64)]),
            ("file_truncate", ctypes.c_int, [_pointer, u64]),
            ("file_sync", ctypes.c_int, [_pointer]),
            ("stat", ctypes.c_int, [_pointer, text, out(Stat)]),
            ("lstat", ctypes.c_int, [_pointer, text, out(Stat)]),
            ("resolve", ctypes.c_int, [_pointer, text, ctypes.c_uint, out(u64)]),
            ("want", ctypes.c_int, [_pointer, u64, ctypes.c_uint]),
            ("mkdir", ctypes.c_int, [_pointer, text, ctypes.c_uint32]),
            ("rmdir", ctypes.c_int, [_pointer, text]),
            ("unlink", ctypes.c_int, [_pointer, text]),
            ("rename", ctypes.c_int, [_pointer, text, text, ctypes.c_uint]),
            ("file_ino", u64, [_pointer]),
            ("rights_inherit", ctypes.c_int, [out(_RightsTarget), text]),
            ("commit", ctypes.c_int, [_pointer, text, ctypes.c_uint, out(u64)]),
            ("place_find", ctypes.c_int, [text, out(_Place)]),
            ("dir_open", ctypes.c_int, [_pointer, text, out(_pointer)]),
            ("dir_read", ctypes.c_int, [_pointer, out(_Dirent)]),
            ("dir_scan", ctypes.c_int, [_pointer, text, _pointer, _pointer]),
            ("dir_close", None, [out(_pointer)])):
        call = getattr(library, "capstan_" + name)
        call.restype, call.argtypes = result, arguments
    return library


def _cluster_file() -> bytes | None:
    """The job's cluster file. mpirun hands only the second variable on to other hosts."""
    return os.environb.get(b"CAPSTAN_CLUSTER") or \
        os.environb.get(b"OMPI_MCA_io_capstan_cluster") or None


class Session:
    """Calls by name: session.call("unlink", path)."""

    def __init__(self) -> None:
        self.library = _load()
        self.lock = threading.RLock()
        self.handle = _pointer()
        rc = self.library.capstan_session_open(_Options(_cluster_file()), self.handle)
        if rc != 0:
            raise OSError(self.library.capstan_errno(rc),
                          self.library.capstan_open_error().decode("utf-8", "replace"))
        self.library.capstan_session_keep_files(self.handle)
        self._is_renewing, self._renewal = False, threading.Lock()
        atexit.register(self._stop_renewing)

    def keep_open(self) -> None:
        """Call this after an open. A thread renews the leases of open files, which then stay
        whoever removes them."""
        with self.lock, contextlib.suppress(RuntimeError):  # no thread: only calls renew them
            if not self._is_renewing:
                threading.Thread(target=self._renew, name="capstan-leases", daemon=True).start()
                self._is_renewing = True

    def _renew(self) -> None:
        pause_us = 1_000_000
        while pause_us > 0:
            time.sleep(pause_us / 1e6)
            with self.lock:
                if not self._renewal.acquire(blocking=False):
                    return
                pause_us = self.library.capstan_session_renew(self.handle)
                self._is_renewing = pause_us > 0
                self._renewal.release()

    def _stop_renewing(self) -> None:
        """Keep the thread out of the libraries while they are unloaded."""
        if not self.is_inherited():
            self._renewal.acquire()

    def is_inherited(self) -> bool:
        return self not in list(_sessions.values())

    def check(self, rc: int, path: str) -> None:
        if rc == 0:
            return
        code = self.library.capstan_errno(rc)
        text = self.library.capstan_session_error(self.handle)
        raise OSError(code, text.decode("utf-8", "replace") or os.strerror(code), path)

    def call(self, name: str, path: str, *arguments: Any) -> None:
        with self.lock:
            self.check(getattr(self.library, "capstan_" + name)(
                self.handle, os.fsencode(path), *arguments), path)

    def stat(self, path: str, follow: bool = True) -> Stat:
        found = Stat()
        self.call("stat" if follow else "lstat", path, found)
        return found

    def is_file(self, path: str) -> bool:
        try:
            return TYPES.get(self.stat(path).type) == "file"
        except FileNotFoundError:
            return False

    def find_mounted(self, local: str | os.PathLike) -> str | None:
        """The cluster's name for a path on a mount; None: it is not on one."""
        place = _Place()
        if self.library.capstan_place_find(os.fsencode(local), place) != 0:
            return None
        return os.fsdecode(place.path)

    def list(self, path: str) -> Iterator[tuple[str, Stat]]:
        """Names in a directory, sorted."""
        directory, entry, found = _pointer(), _Dirent(), []
        with self.lock:
            self.call("dir_open", path, directory)
            try:
                while True:
                    rc = self.library.capstan_dir_read(directory, entry)
                    if self.library.capstan_errno(rc) == 2:  # the end
                        break
                    self.check(rc, path)
                    name = os.fsdecode(entry.name)
                    found.append((name, Stat.from_buffer_copy(entry.stat),
                                  entry.has_size))
            finally:
                self.library.capstan_dir_close(directory)
        for name, stat, has_size in sorted(found, key=lambda row: row[0]):
            if not has_size:
                try:
                    stat = self.stat(f"{path.rstrip('/')}/{name}", follow=False)
                except FileNotFoundError:
                    continue  # removed since
            yield name, stat


_sessions: dict[str, Session] = {}
_making = threading.Lock()


def _forget() -> None:
    global _sessions, _making
    _sessions, _making = {}, threading.Lock()


os.register_at_fork(after_in_child=_forget)


def session(purpose: str = "") -> Session:
    """This process's session for "saves", "loaders" or "commits", or for all else."""
    if purpose not in _sessions:
        with _making:
            if purpose not in _sessions:
                _sessions[purpose] = Session()
    return _sessions[purpose]


@contextlib.contextmanager
def _idle_session() -> Iterator[Session]:
    """A session for a read of absent bytes, which may take long and so holds up no other."""
    idle = (session(f"absent {number}") for number in itertools.count())
    own = next(one for one in idle if one.lock.acquire(blocking=False))
    try:
        yield own
    finally:
        own.lock.release()


def is_remote(path: str | os.PathLike) -> bool:
    return os.fsdecode(path).startswith(PREFIX)


def strip(path: str | os.PathLike) -> str:
    """capstan:/a and capstan:///a are /a in the cluster."""
    text = os.fsdecode(path)
    text = text[len(PREFIX):] if text.startswith(PREFIX) else text
    return "/" + text.strip("/")


def direct(path: str) -> str:
    """The cluster's name for a path that a job's view shows, by which reads and writes go past
    the mount. Any other path stays as it is."""
    if is_remote(path) or not os.environ.get("CAPSTAN_VIEW"):
        return path
    place = _Place()
    if _load().capstan_place_find(os.fsencode(path), place) != 0 or \
            place.cluster_file != _cluster_file():
        return path
    return f"{PREFIX}//{os.fsdecode(place.path)}"


def prefetch(path: str) -> None:
    """Have a file fetched if it is absent. Only advice: a read reports what fails."""
    ino = ctypes.c_uint64()
    with contextlib.suppress(OSError), session().lock:
        session().call("resolve", strip(path), 0, ino)
        session().library.capstan_want(session().handle, ino, 0)


def _commit(own: Session, path: str | os.PathLike, flags: int) -> int:
    number = ctypes.c_uint64()
    mounted = None if is_remote(path) else own.find_mounted(path)
    own.call("commit", strip(mounted or path), flags, number)
    return number.value


def commit(path: str | os.PathLike, wait: bool = False) -> int | None:
    """Have the export of a directory take its state now, as `capstan commit` does.

    path  an --out of `capstan run`, a source of `capstan sync --watch`, or a path below one;
          in the cluster or on a mount
    wait  False: return when the state is taken. True: when it is in the repository, with the
          commit's number.

    One rank calls it, after all have saved. It raises FileNotFoundError if nothing exports
    the path, and another OSError if the export fails.
    """
    number = _commit(session("commits"), path, _COMMIT_WAIT if wait else 0)
    return number if wait else None


def hint_commit(path: str | os.PathLike) -> None:
    """Tell an export, if there is one, that a save has ended. Outside `capstan run`, a local
    path is not worth a session."""
    is_main = threading.current_thread() is threading.main_thread()
    if is_remote(path) or os.environ.get("CAPSTAN_ANNOUNCE") == "1":
        with contextlib.suppress(OSError):
            _commit(session("" if is_main else "saves"), path, _COMMIT_SOON)


class File(io.RawIOBase):
    """An open file of a cluster, without buffers: io.BufferedReader and
    io.BufferedWriter give it some. `mode` as for open(); "c+" is "r+" of a file that is
    made if it is missing, and unsealed if it is sealed. A child of fork can read its parent's
    files, but not write them. A new file gets the rights of the file that it `replaces`, if that
    exists."""

    def __init__(self, path: str | os.PathLike, mode: str = "rb",
                 replaces: str | None = None, is_background: bool = False) -> None:
        super().__init__()
        kind = mode.replace("b", "")
        flags = {"r": READ, "r+": READ | WRITE, "w": WRITE | CREATE | TRUNCATE,
                 "w+": READ | WRITE | CREATE | TRUNCATE, "x": WRITE | CREATE | EXCL,
                 "x+": READ | WRITE | CREATE | EXCL, "a": WRITE | CREATE,
                 "a+": READ | WRITE | CREATE, "c+": READ | WRITE | CREATE | UNSEAL}.get(kind)
        if flags is None:
            raise ValueError(f"invalid mode: {mode!r}")
        self._handle = _pointer()
        self.name, self.mode = strip(path), mode
        self._flags, self._appends, self._at = flags, kind[0] == "a", 0
        self._session = session("saves" if is_background else "")
        if replaces is not None and self._session.is_file(strip(replaces)):
            self._create_successor(strip(replaces))
        else:
            self._session.call("file_open", self.name, flags, None, self._handle)
        self._session.keep_open()
        if self._appends:
            self._at = self.size()

    def _create_successor(self, old: str) -> None:
        own = self._session
        with own.lock:
            own.call("file_open", self.name, self._flags | EXCL,
                     ctypes.byref(_Layout(mode=0o600)), self._handle)
            target = _RightsTarget(own.handle, ino=own.library.capstan_file_ino(self._handle))
            try:
                own.check(own.library.capstan_rights_inherit(target, os.fsencode(old)), old)
            except OSError:
                own.call("unlink", self.name)
                raise

    def _open_in(self, own: Session) -> ctypes.c_void_p:
        """Open the file for reading in another session, whatever its name is by now."""
        opened, handle = _pointer(), _pointer()
        rc = own.library.capstan_file_opened(self._handle, opened) or \
            own.library.capstan_opened_open(own.handle, opened, READ, handle)
        own.library.capstan_opened_free(opened)
        own.check(rc, self.name)
        return handle

    def _inherit(self) -> None:
        """Open the parent's file in this process."""
        own = session()
        with own.lock:
            if self._session is own:  # another thread was first
                return
            self._handle, self._session = self._open_in(own), own
            own.keep_open()

    def call(self, name: str, *arguments: Any) -> None:
        """capstan_file_NAME()."""
        if self.closed:
            raise ValueError("I/O operation on closed file")
        if self._session.is_inherited() and self.readable():
            self._inherit()
        own, library = self._session, self._session.library
        with own.lock:
            library.capstan_session_set_resident_only(own.handle, name.startswith("read"))
            try:
                rc = getattr(library, "capstan_file_" + name)(self._handle, *arguments)
            finally:
                library.capstan_session_set_resident_only(own.handle, False)
            if rc != -errno.ENODATA:
                return own.check(rc, self.name)
        with _idle_session() as other:
            with own.lock:
                if self.closed:
                    raise ValueError("I/O operation on closed file")
                handle = self._open_in(other)
            try:
                return other.check(getattr(library, "capstan_file_" + name)(handle, *arguments),
                                   self.name)
            finally:
                library.capstan_file_close(handle)

    def readable(self) -> bool:
        return bool(self._flags & READ)

    def writable(self) -> bool:
        return bool(self._flags & WRITE)

    def seekable(self) -> bool:
        return True

    def inode(self) -> int:
        return self._session.library.capstan_file_ino(self._handle)

    def size(self) -> int:
        size = ctypes.c_uint64()
        self.call("size", size)
        return size.value

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        base = {os.SEEK_SET: lambda: 0, os.SEEK_CUR: lambda: self._at,
                os.SEEK_END: self.size}[whence]()
        if base + offset < 0:
            raise ValueError(f"negative seek position {base + offset}")
        self._at = base + offset
        return self._at

    def tell(self) -> int:
        return self._at

    def pread(self, address: int, length: int, offset: int) -> int:
        done = ctypes.c_size_t()
        self.call("read", offset, address, length, done)
        return done.value

    def readinto(self, buffer: Any) -> int:
        if not self.readable():
            raise io.UnsupportedOperation("not readable")
        view = memoryview(buffer).cast("B")
        if len(view) == 0:
            return 0
        address = ctypes.addressof(ctypes.c_char.from_buffer(view))
        done = self.pread(address, len(view), self._at)
        self._at += done
        return done

    def write(self, data: Any) -> int:
        if not self.writable():
            raise io.UnsupportedOperation("not writable")
        view = memoryview(data).cast("B")
        if len(view) == 0:
            return 0
        source = numpy.frombuffer(view, numpy.uint8)
        if self._appends:
            end = ctypes.c_uint64()
            self.call("append", source.ctypes.data, len(view), end)
            self._at = end.value
        else:
            done = ctypes.c_size_t()
            self.call("write", self._at, source.ctypes.data, len(view), done)
            self._at += done.value
        return len(view)

    def truncate(self, size: int | None = None) -> int:
        size = self._at if size is None else size
        self.call("truncate", size)
        return size

    def sync(self) -> None:
        self.call("sync")

    def close(self) -> None:
        if self.closed:
            return
        super().close()
        if not self._handle or self._session.is_inherited():
            return  # it did not open, or is the parent's
        with self._session.lock:
            self._session.check(
                self._session.library.capstan_file_close(self._handle), self.name)


class FileSet:
    """Files that are read together, known by numbers. Up to `limit` of them stay open
    from one read to the next. For one thread at a time; not for a child after fork.
    `held` is the result of a parent's hold(): those files are not opened by name."""

    def __init__(self, path_of: Callable[[int], str], limit: int, held: dict[int, bytes]) -> None:
        self._path_of, self._limit, self._held = path_of, limit, held
        self._handles: collections.OrderedDict[int, int] = collections.OrderedDict()
        self._session = session("loaders")
        # Gathers under way, with their files' numbers and all that servers may write to.
        self._started: dict[int, tuple[ctypes.c_void_p, list[int], Any]] = {}
        self.opens = 0

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        if not is_finalizing() and self._handles and not self._session.is_inherited():
            self.drain()
            self._close_oldest(len(self._handles))

    def _close_oldest(self, count: int) -> None:
        if count <= 0:
            return
        used = {number for _, numbers, _ in self._started.values() for number in numbers}
        unused = itertools.filterfalse(used.__contains__, self._handles)
        with self._session.lock:
            for number in list(itertools.islice(unused, count)):
                self._session.library.capstan_file_close(_pointer(self._handles.pop(number)))

    def _open(self, numbers: list[int]) -> None:
        paths = [strip(self._path_of(number)) for number in numbers]
        handles, failed = (_pointer * len(paths))(), ctypes.c_size_t()
        rc = self._session.library.capstan_file_open_many(
            self._session.handle, (ctypes.c_char_p * len(paths))(*map(os.fsencode, paths)),
            len(paths), handles, failed)
        self._session.check(rc, paths[failed.value])
        self._handles.update(zip(numbers, handles))
        self.opens += len(paths)
        self._session.keep_open()

    def hold(self, numbers: list[int]) -> dict[int, bytes]:
        """Open files, and return their handles for other processes."""
        held, handle = {}, ctypes.create_string_buffer(_HANDLE_SIZE)
        with self._session.lock:
            self._open(numbers)
            for number in numbers:
                self._session.library.capstan_file_handle(self._handles[number], handle)
                held[number] = handle.raw
        return held

    def _open_held(self, number: int) -> None:
        file = _pointer()
        self._session.call("handle_open", strip(self._path_of(number)), self._held[number], file)
        self._handles[number] = file.value or 0
        self.opens += 1

    def start(self, numbers: list[int], pieces: numpy.ndarray, memory: numpy.ndarray, name: str,
              sums: numpy.ndarray | None = None) -> Callable[[], None]:
        """Begin to read an array of PIECE into `memory`, each of the file with its number.
        Returns a function that waits, and sets `done`; other reads advance meanwhile.
        `name` is for errors; `sums` has a PIECE_SUM for each piece."""
        missing = [n for n in dict.fromkeys(numbers) if n not in self._handles]
        own, gather = self._session, _pointer()
        with own.lock:
            for number in filter(self._held.__contains__, missing):
                self._open_held(number)
            if missing := [n for n in missing if n not in self._held]:
                self._open(missing)
            pieces["file"] = [self._handles[number] for number in numbers]
            self._started[id(gather)] = gather, numbers, (pieces, sums, memory)
            rc = own.library.capstan_gather_start_summed(
                own.handle, pieces.ctypes.data, None if sums is None else sums.ctypes.data,
                len(pieces), gather)
            if rc != 0:
                del self._started[id(gather)]
            own.check(rc, name)

        def finish() -> None:
            with own.lock:
                own.check(self._wait(id(gather)), name)
            self._close_oldest(len(self._handles) - self._limit)
        return finish

    def drain(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        """End the reads that nobody will finish."""
        for key in [] if is_finalizing() else list(self._started):
            self._wait(key)

    def _wait(self, key: int) -> int:
        with self._session.lock:
            gather = self._started[key][0]
            rc = self._session.library.capstan_gather_wait(gather) if gather else 0
        del self._started[key]
        return rc


def create_successor(path: str, old: str) -> Any:
    """Creates a file that is to be renamed to `old`, here or in the cluster. If that exists, the
    new file gets its owner, group, ACL and mode, or else rights that are no wider."""
    if is_remote(path):
        return open_file(path, "x+b", replaces=old)
    if not os.path.isfile(old):
        return open(path, "x+b")
    inherit = _load().capstan_rights_inherit
    file = open(path, "x+b", opener=lambda name, flags: os.open(name, flags, 0o600))
    rc = inherit(_RightsTarget(fd=file.fileno()), os.fsencode(old))
    if rc != 0:
        file.close()
        os.unlink(path)
        raise OSError(-rc, os.strerror(-rc), old)
    return file


def open_file(path: str | os.PathLike, mode: str = "rb",
              buffer_size: int = 1 << 20, kind: type[File] = File,
              replaces: str | None = None) -> Any:
    """As open() in binary mode: a file with buffers."""
    raw = kind(path, mode, replaces)
    if raw.readable() and raw.writable():
        return io.BufferedRandom(raw, buffer_size)
    if raw.writable():
        return io.BufferedWriter(raw, buffer_size)
    return io.BufferedReader(raw, buffer_size)
