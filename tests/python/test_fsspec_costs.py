# SPDX-License-Identifier: BSD-3-Clause
"""What readers fetch through fsspec: test_fsspec_costs.py FILE, the URL of a new one.

Run by test_python.sh. Streams take a request for each MiB, and shuffled reads their own bytes.
"""
from __future__ import annotations

import contextlib
import io
import random
import sys
import tarfile
from typing import Any, Iterator
from unittest import mock

import fsspec

from capstan import _client

MIB, ROW = 1 << 20, 4096
fs, path = fsspec.core.url_to_fs(sys.argv[1])
rng = random.Random(1)


@contextlib.contextmanager
def opened(what: str, requests: int, size: float, mode: str = "rb") -> Iterator[Any]:
    """The file, whose reader may take so many requests and bytes."""
    fetched, pread = [], _client.File.pread

    def count(*arguments: Any) -> int:
        fetched.append(pread(*arguments))
        return fetched[-1]

    with mock.patch.object(_client.File, "pread", count), fs.open(path, mode) as file:
        yield file
    print(f"{what}: {len(fetched)} requests, {sum(fetched)} bytes")
    assert len(fetched) <= requests and sum(fetched) <= size, what


def check_rows(data: bytes) -> None:
    rows = rng.sample(range(0, len(data), ROW), 300)
    batches = [at for i in range(0, 300, 30) for at in sorted(rows[i:i + 30])]
    for what, mode, order in (("shuffled", "rb", rows), ("shuffled, r+", "r+b", rows),
                              ("sorted batches", "rb", batches),
                              ("backwards", "rb", range(300 * ROW, 0, -ROW))):
        with opened(what, 300, 1.2 * 300 * ROW, mode) as file:
            file.seek(0, 2)  # as HDF5 does
            for at in order:
                file.seek(at)
                assert file.readinto(row := bytearray(ROW)) == ROW and row == data[at:at + ROW]
    with opened("long rows", 20, 20 * 300_000) as file:
        for at in range(30 * MIB, 10 * MIB, -MIB):
            assert file.seek(at) == at and file.read(300_000) == data[at:at + 300_000]
    with opened("a stream after a seek", 8 + 6, 9 * MIB) as file:
        file.seek(MIB)
        assert b"".join(file.read(1024) for _ in range(8192)) == data[MIB:9 * MIB]


def check_any_order(data: bytes) -> None:
    with fs.open(path) as file:
        oracle = io.BytesIO(data)
        for _ in range(1000):
            name, number = rng.choice(["read", "readline", "seek"]), rng.choice([9, 5000, 200_000])
            number = rng.randrange(number) if name != "seek" else \
                max(oracle.tell() + rng.randint(-number, number), 0) % len(data)
            assert getattr(file, name)(number) == getattr(oracle, name)(number)


def check_streams() -> None:
    lines = [b"%d,%s\n" % (i, b"x" * 90) for i in range(40_000)]
    fs.pipe_file(path, b"".join(lines))
    with opened("lines", 5, 4 * MIB) as file:
        assert list(file) == lines
    with opened("text", 6, 4 * MIB) as file:
        assert len(list(io.TextIOWrapper(file))) == len(lines)
    with fs.open(path, "wb") as file, tarfile.open(fileobj=file, mode="w") as tar:
        for i in range(150):
            member = tarfile.TarInfo(str(i))
            member.size = rng.randrange(30_000 if i % 20 else 300_000)
            tar.addfile(member, io.BytesIO(bytes(member.size)))
    with opened("tar", 4, 4 * MIB) as file, tarfile.open(fileobj=file) as tar:
        assert all(len(tar.extractfile(one).read()) == one.size for one in tar)  # type: ignore
    with opened("a tar's names", 4, 4 * MIB) as file, tarfile.open(fileobj=file) as tar:
        assert len(tar.getnames()) == 150


if __name__ == "__main__":
    content = rng.randbytes(32 * MIB)
    fs.pipe_file(path, content)
    check_rows(content)
    check_any_order(content)
    check_streams()
    fs.rm(path)
