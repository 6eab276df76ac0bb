# SPDX-License-Identifier: BSD-3-Clause
"""Files of this machine or of the cluster, and their decompressed bytes."""
from __future__ import annotations

import bz2
import codecs
import contextlib
import ctypes
import gzip
import io
import lzma
import os
import re
import secrets
import stat
import sys
import zlib
from typing import Iterable, Iterator, NamedTuple, cast

import pyarrow

from capstan import _client, _lib
from capstan._handles import trying

BLOCK_SIZE = 1 << 20
# The second mark of zstd is a skippable frame, with which pzstd begins.
_COMPRESSIONS = {"gzip": rb"\x1f\x8b", "zstd": rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18",
                 "xz": rb"\xfd7zXZ", "bz2": rb"BZh[1-9](1AY&SY|\x17rE8P)",
                 "lz4": rb"\x04\x22\x4d\x18"}
_mark = _lib.library.capstan_convert_mark
_mark.restype, _mark.argtypes = ctypes.c_char_p, [ctypes.c_char_p, ctypes.c_size_t]


class Refused(Exception):
    """Input that cannot be converted. The text has the cause, and the remedy if there is one."""


class BadText(Exception):
    """A refusal that names a line. Its arguments are the offset in the piece, and the cause."""


class Entry(NamedTuple):
    path: str
    is_directory: bool
    size: int
    mtime_ns: int
    inode: int


def say(text: str, end: str = "\n") -> None:
    sys.stderr.write(("\r\033[K" if sys.stderr.isatty() else "") + f"capstan.convert: {text}{end}")
    sys.stderr.flush()


def excerpt(names: Iterable[str], most: int = 5) -> str:
    names = list(names)
    return ", ".join(names[:most]) + (f" and {len(names) - most} more" if names[most:] else "")


def plural(count: int, noun: str) -> str:
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def in_python(module: str, rows: str, dest: str = "DEST") -> str:
    """The end of a refusal whose remedy is write()."""
    return (f"In Python:\n    import capstan.convert, {module}\n    rows = {module}.{rows}\n"
            f"    capstan.convert.write(rows, {dest})")


def absolute(path: str) -> str:
    if _client.is_remote(path):
        return "capstan://" + os.path.normpath(_client.strip(path))
    if re.match(r"\w+://", path):
        raise Refused(f"{path}: paths are local or capstan://; download the files first")
    return os.path.abspath(path)


def look(path: str) -> Entry:
    """Links are followed: Hugging Face's cache consists of them."""
    if _client.is_remote(path):
        own = _client.session().stat(_client.strip(path))
        return Entry(path, _client.TYPES[own.type] == "directory", own.size, own.mtime_ns, own.ino)
    found = os.stat(path)
    if not stat.S_ISDIR(found.st_mode) and not stat.S_ISREG(found.st_mode):
        raise Refused(f"{path}: it is no regular file; save its bytes in one first")
    return Entry(path, stat.S_ISDIR(found.st_mode), found.st_size, found.st_mtime_ns, found.st_ino)


def names_in(directory: str) -> list[str]:
    """A directory that does not exist has no names."""
    try:
        if _client.is_remote(directory):
            return [name for name, _ in _client.session().list(_client.strip(directory))]
        return os.listdir(directory)
    except (FileNotFoundError, NotADirectoryError):
        return []


def open_file(path: str, mode: str = "rb") -> io.BufferedRandom:
    if _client.is_remote(path):
        return _client.open_file(path, mode, 1 << 16 if mode == "rb" else BLOCK_SIZE)
    return cast(io.BufferedRandom, open(path, mode))


def read(path: str, size: int = -1) -> bytes:
    with open_file(path) as file:
        return file.read(size)


def remove(path: str, is_directory: bool = False) -> None:
    with contextlib.suppress(FileNotFoundError):
        if _client.is_remote(path):
            _client.session().call("rmdir" if is_directory else "unlink", _client.strip(path))
        else:
            (os.rmdir if is_directory else os.unlink)(path)


@contextlib.contextmanager
def decoding() -> Iterator[None]:
    """Surrounds the calls of decoders. Their errors, and no others, mean that a file is damaged."""
    try:
        yield
    except (pyarrow.ArrowException, OSError, EOFError, UnicodeError, zlib.error,
            lzma.LZMAError) as error:
        if isinstance(error, MemoryError) or getattr(error, "errno", None):
            raise
        raise Refused(f"damaged, or not supported: {' '.join(str(error).split())}") from error


class Output:
    def __init__(self, path: str, file: io.BufferedRandom):
        self.path, self.file, self.size = path, file, 0

    def write(self, data: bytes | memoryview) -> None:
        with trying("write", self.path):
            self.size += self.file.write(data)


@contextlib.contextmanager
def create(path: str, work: str) -> Iterator[Output]:
    """A file that lies in `work` until it is whole and on the device."""
    temporary = f"{work}/{secrets.token_hex(8)}.tmp"
    with trying("write", path):
        file = _client.create_successor(temporary, path)
    try:
        yield Output(path, file)
        with trying("write", path):
            file.flush()
            if isinstance(file.raw, _client.File):
                file.raw.sync()
                file.close()
                _client.session().call("rename", _client.strip(temporary),
                                       os.fsencode(_client.strip(path)), 0)
            else:
                os.fsync(file.fileno())
                file.close()
                os.replace(temporary, path)
    except BaseException:
        with contextlib.suppress(OSError), contextlib.closing(file):
            remove(temporary)
        raise


def compression_of(head: bytes) -> str | None:
    return next((name for name, mark in _COMPRESSIONS.items() if re.match(mark, head)), None)


class Stream(contextlib.AbstractContextManager["Stream"]):
    """The bytes of a file from `begin` to `end`, decompressed. Text comes as UTF-8, without a
    byte order mark. `is_plain`: the bytes are those of the file, so it can be cut."""

    def __init__(self, path: str, begin: int = 0, end: int | None = None,
                 encoding: str | None = None, is_text: bool = True):
        self._file = open_file(path)
        self._source: io.BufferedReader | io.BufferedRandom = self._file
        self._begin, self._end = begin, end
        compression = compression_of(self._file.read(16)) if begin == 0 else None
        self._file.seek(begin)
        if compression in ("zstd", "lz4"):
            self._source = io.BufferedReader(pyarrow.CompressedInputStream(self._file, compression))
        elif compression is not None:
            self._source = {"gzip": gzip, "xz": lzma, "bz2": bz2}[compression].open(self._file)
        with decoding():
            head = self._source.peek(4) if is_text and begin == 0 else b""
        marked = (_mark(head, len(head)) or b"").decode().lower()
        self.mark_size = len(self._source.read(len(codecs.BOM_UTF8))) if marked == "utf-8" else 0
        encoding = marked or encoding or "utf-8"
        self._decoder = None if "utf-8" in encoding else codecs.getincrementaldecoder(encoding)()
        self.is_plain = compression is None and self._decoder is None

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def done(self, size: int) -> float:
        """The fraction that was read, of `size` bytes of the file."""
        return (self._file.tell() - self._begin) / max(size, 1)

    def read(self, size: int | None = None) -> bytes:
        size = size or BLOCK_SIZE
        if self._end is not None:
            size = min(size, self._end - self._file.tell())
        with decoding():
            data = self._source.read(size)
            if self._decoder is None:
                return data
            return self._decoder.decode(data, not data).encode() or (data and self.read(size))
