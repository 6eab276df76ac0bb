# SPDX-License-Identifier: BSD-3-Clause
"""Files of this machine or of the cluster, and their decompressed bytes."""
from __future__ import annotations

import bz2
import codecs
import contextlib
import gzip
import io
import lzma
import os
import re
import secrets
import stat
import sys
from typing import Any, Iterable, Iterator, NamedTuple

import pyarrow

from capstan import _client

BLOCK_SIZE = 1 << 20
# The second mark of zstd is a skippable frame, with which pzstd begins.
_COMPRESSIONS = {"gzip": rb"\x1f\x8b", "zstd": rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18",
                 "xz": rb"\xfd7zXZ", "bz2": rb"BZh[1-9](1AY&SY|\x17rE8P)",
                 "lz4": rb"\x04\x22\x4d\x18"}
_MARKS = {codecs.BOM_UTF32_LE: "utf-32", codecs.BOM_UTF32_BE: "utf-32", codecs.BOM_UTF8: "utf-8",
          codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16"}


class Refused(Exception):
    """Input that cannot be converted. The text has the cause, and the remedy if there is one."""


class WriteFailed(Exception):
    """The destination cannot be written, so other pieces need not be tried."""


class Entry(NamedTuple):
    path: str
    is_directory: bool
    size: int
    mtime_ns: int
    inode: int


def say(text: str) -> None:
    sys.stderr.write(("\r\033[K" if sys.stderr.isatty() else "") + f"capstan.convert: {text}\n")
    sys.stderr.flush()


def excerpt(names: Iterable[str], most: int = 5) -> str:
    names = list(names)
    return ", ".join(names[:most]) + (f" and {len(names) - most} more" if names[most:] else "")


def absolute(path: str) -> str:
    if _client.is_remote(path):
        return "capstan://" + os.path.normpath(_client.strip(path))
    if re.match(r"\w+://", path):
        raise Refused(f"{path}: paths are local or begin with capstan://; download the files "
                      "first")
    return os.path.abspath(path)


def _entry(path: str, found: _client.Stat) -> Entry:
    return Entry(path, _client.TYPES.get(found.type) == "directory", found.size, found.mtime_ns,
                 found.ino)


def look(path: str) -> Entry:
    """Links are followed: Hugging Face's cache consists of them."""
    if _client.is_remote(path):
        return _entry(path, _client.session().stat(_client.strip(path)))
    found = os.stat(path)
    if not stat.S_ISDIR(found.st_mode) and not stat.S_ISREG(found.st_mode):
        raise Refused(f"{path}: it is no regular file; save its bytes in one first")
    return Entry(path, stat.S_ISDIR(found.st_mode), found.st_size, found.st_mtime_ns, found.st_ino)


def names_in(directory: str) -> list[str]:
    if _client.is_remote(directory):
        return [name for name, _ in _client.session().list(_client.strip(directory))]
    return sorted(os.listdir(directory))


def open_file(path: str) -> Any:
    return _client.open_file(path, "rb", 1 << 16) if _client.is_remote(path) else open(path, "rb")


def read(path: str, size: int = -1) -> bytes:
    with open_file(path) as file:
        return file.read(size)


def remove(path: str, is_directory: bool = False) -> None:
    with contextlib.suppress(FileNotFoundError):
        if _client.is_remote(path):
            _client.session().call("rmdir" if is_directory else "unlink", _client.strip(path))
        else:
            (os.rmdir if is_directory else os.unlink)(path)


class Output:
    """A file that gets its name when it is whole and on the device."""

    def __init__(self, path: str, work: str):
        self.path, self.size = path, 0
        self.temporary = f"{work}/{secrets.token_hex(8)}.tmp"
        with self._trying():
            self._file: Any = _client.open_file(self.temporary, "xb") if _client.is_remote(path) \
                else open(self.temporary, "xb")

    @contextlib.contextmanager
    def _trying(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise WriteFailed(f"cannot write {self.path}: {error.strerror or error}") from error

    def __enter__(self) -> Output:
        return self

    def __exit__(self, failure: Any, *_: Any) -> None:
        try:
            if failure is None:
                self._commit()
        finally:
            if self.temporary:
                with contextlib.suppress(OSError):
                    self._file.close()
                with contextlib.suppress(OSError):
                    remove(self.temporary)

    def _commit(self) -> None:
        with self._trying():
            self._file.flush()
            if _client.is_remote(self.path):
                self._file.raw.sync()
                self._file.close()
                _client.session().call("rename", _client.strip(self.temporary),
                                       os.fsencode(_client.strip(self.path)), 0)
            else:
                os.fsync(self._file.fileno())
                self._file.close()
                os.replace(self.temporary, self.path)
        self.temporary = ""

    def write(self, data: Any) -> None:
        with self._trying():
            self.size += self._file.write(data)

    def flush(self) -> None:
        with self._trying():
            self._file.flush()

    def overwrite(self, offset: int, data: bytes) -> None:
        """The last change of the file."""
        with self._trying():
            self._file.seek(offset)
            self._file.write(data)


def compression_of(head: bytes) -> str | None:
    return next((name for name, mark in _COMPRESSIONS.items() if re.match(mark, head)), None)


class Stream:
    """The bytes of a file from `begin` to `end`, decompressed. Text comes as UTF-8, without a
    byte order mark. `is_plain`: the bytes are those of the file, so it can be cut."""

    def __init__(self, path: str, begin: int = 0, end: int | None = None,
                 encoding: str | None = None, is_text: bool = True):
        self._file = self._source = open_file(path)
        self._begin, self._end = begin, end
        compression = compression_of(self._file.read(16)) if begin == 0 else None
        self._file.seek(begin)
        if compression in ("zstd", "lz4"):
            self._source = io.BufferedReader(pyarrow.CompressedInputStream(self._file, compression))
        elif compression is not None:
            self._source = {"gzip": gzip, "xz": lzma, "bz2": bz2}[compression].open(self._file)
        self._decoder: codecs.IncrementalDecoder | None = None
        self.mark_size = 0
        if is_text and begin == 0:
            self._find_encoding(encoding)
        self.is_plain = compression is None and self._decoder is None

    def _find_encoding(self, given: str | None) -> None:
        head = self._source.peek(4)
        marked = next((name for mark, name in _MARKS.items() if head.startswith(mark)), None)
        if marked == "utf-8":
            self.mark_size = len(self._source.read(len(codecs.BOM_UTF8)))
        encoding = marked or given or "utf-8"
        if not encoding.startswith("utf-8"):
            self._decoder = codecs.getincrementaldecoder(encoding)()

    def __enter__(self) -> Stream:
        return self

    def __exit__(self, *_: Any) -> None:
        self._file.close()

    @property
    def done(self) -> int:
        """Bytes of the file that were read."""
        return self._file.tell() - self._begin

    def read(self, size: int | None = None) -> bytes:
        size = size or BLOCK_SIZE
        if self._end is not None:
            size = min(size, self._end - self._file.tell())
        data = self._source.read(size)
        if self._decoder is None:
            return data
        return self._decoder.decode(data, not data).encode() or (data and self.read(size))
