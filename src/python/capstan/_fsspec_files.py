# SPDX-License-Identifier: BSD-3-Clause
"""Open files of capstan.fsspec.

They wrap Python's buffered files rather than being such: NumPy and others ask a
BufferedReader for a descriptor, and a cluster's file has none.
"""
from __future__ import annotations

import errno
import io
import os
import secrets
from typing import Any

from fsspec.caching import BaseCache
from fsspec.spec import AbstractBufferedFile

from capstan import _client, _readahead

_NOREPLACE = 1  # CAPSTAN_RENAME_NOREPLACE


class Reader(AbstractBufferedFile):
    """A file that is read. `size` is that at the time it was opened. Without a
    `cache_type` of fsspec's, Python's buffer serves small reads."""

    loc: int

    def __init__(self, fs: Any, path: str, block_size: int, cache_type: str,
                 cache_options: Any) -> None:
        self._file = _client.open_file(path, "rb", block_size, _readahead.File)
        self.name, self.raw = path, self._file.raw
        self._options = block_size, cache_type, cache_options
        super().__init__(fs, path, "rb", block_size, cache_type=cache_type,
                         cache_options=dict(cache_options or {}), size=self.raw.size())

    def __reduce__(self) -> Any:
        return Reader, (self.fs, self.path, *self._options), {"loc": self.loc}

    def __setstate__(self, state: dict[str, int]) -> None:
        self.loc = state["loc"]

    def _fetch_range(self, start: int, end: int) -> bytes:
        self._file.seek(start)
        self.raw.until = end
        return self._file.read(max(end - start, 0))

    def seek(self, loc: int, whence: int = os.SEEK_SET) -> int:
        if whence == os.SEEK_END:  # as HDF5, Parquet and ZIP begin
            self.raw.expect_seeks()
        return super().seek(loc, whence)

    def _buffered(self, call: Any, argument: Any, length: int = 0) -> Any:
        self._file.seek(self.loc)
        self.raw.until = self.loc + length
        result = call(argument)
        self.loc += result if isinstance(result, int) else len(result)
        return result

    def read(self, length: int | None = -1) -> bytes:
        if type(self.cache) is not BaseCache:
            return super().read(length)
        if length is not None and length >= 0:
            return self._buffered(self._file.read, length, length)
        # In one request: Python reads to the end in pieces of 8 KiB.
        return self.read(max(self.raw.size() - self.loc, 0))

    def read1(self, length: int = -1) -> bytes:
        return self.read(length if length >= 0 else self.blocksize)

    def readinto(self, buffer: Any) -> int:
        if type(self.cache) is not BaseCache:
            return super().readinto(buffer)
        return self._buffered(self._file.readinto, buffer, memoryview(buffer).nbytes)

    def readline(self, size: int | None = -1) -> bytes:
        return self._buffered(self._file.readline, size)

    def readlines(self, hint: int = -1) -> list[bytes]:
        return io.IOBase.readlines(self, hint)

    def peek(self, size: int = 0) -> bytes:
        self._file.seek(self.loc)
        return self._file.peek(size)

    def close(self) -> None:
        super().close()
        self._file.close()


class Writer(io.BufferedIOBase):
    """A file that is written; unlike fsspec's it can seek and, with "+", be read. In
    a transaction a new file has another name until commit()."""

    _file: Any = None
    raw: Any

    def __init__(self, fs: Any, path: str, mode: str, block_size: int,
                 autocommit: bool) -> None:
        super().__init__()
        self.fs, self.path, self.name, self.mode = fs, path, path, mode
        self.blocksize, self.autocommit = block_size, autocommit
        self._aside = None
        if not autocommit and mode[0] in "wx":
            if mode[0] == "x" and fs.exists(path):
                raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), path)
            self._aside = f"{path}.{secrets.token_hex(4)}.part"
            mode = "x" + mode[1:]
        self._file = _client.open_file(self._aside or path, mode, block_size, _readahead.File,
                                       replaces=path if self._aside else None)
        self.raw = self._file.raw

    def __reduce__(self) -> Any:
        raise ValueError(f"{self.path}: a file that is open for writing cannot be pickled")

    @property
    def size(self) -> int:
        self._file.flush()
        return self._file.raw.size()

    def readable(self) -> bool:
        return self._file.readable()

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def read(self, size: int | None = -1) -> bytes:
        self.raw.until = self._file.tell() + (size or 0)
        return self._file.read(size)

    def read1(self, size: int = -1) -> bytes:
        return self._file.read1(size)

    def readline(self, size: int | None = -1) -> bytes:
        return self._file.readline(size)

    def peek(self, size: int = 0) -> bytes:
        return self._file.peek(size)

    def write(self, data: Any) -> int:
        return self._file.write(data)

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        if whence == os.SEEK_END:
            self.raw.expect_seeks()
        return self._file.seek(offset, whence)

    def tell(self) -> int:
        return self._file.tell()

    def truncate(self, size: int | None = None) -> int:
        return self._file.truncate(size)

    def flush(self, force: bool = False) -> None:
        self._file.flush()

    @property
    def closed(self) -> bool:
        return self._file is None or self._file.closed

    def close(self) -> None:
        if self._file is not None:
            self._file.close()

    def commit(self) -> None:
        self.close()
        if self._aside is not None:
            _client.session().call("rename", self._aside, os.fsencode(self.path),
                                   _NOREPLACE if self.mode[0] == "x" else 0)

    def discard(self) -> None:
        self.close()
        if self._aside is not None:
            _client.session().call("unlink", self._aside)
