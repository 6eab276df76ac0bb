# SPDX-License-Identifier: BSD-3-Clause
"""Ranks without MPI open one version of a file, and keep it. Threads stand for the ranks.

    test_replaced.py DIRECTORY PAUSE
"""
from __future__ import annotations

import concurrent.futures
import errno
import os
import subprocess
import sys
import threading
import time
from typing import Any

import numpy

from capstan import Error, _alone, _client, _file
from capstan._group import Group

SIZE = 200_000
CAPSTAN = os.environ["top_builddir"] + "/src/tools/capstan"
barrier = threading.Barrier(2, timeout=240)
values: list[Any] = [None, None]


class Rank(Group):
    size = 2

    def __init__(self, rank: int):
        self.rank = rank

    def allgather(self, value: Any) -> list[Any]:
        values[self.rank] = value
        barrier.wait()
        gathered = values.copy()
        barrier.wait()
        return gathered


def publish(path: str, version: int) -> None:
    aside = sys.argv[1] + "/next"
    numpy.full(SIZE, version, numpy.uint8).tofile(aside)
    if _client.is_remote(path):
        subprocess.run([CAPSTAN, "put", aside, "/next"], check=True)
        subprocess.run([CAPSTAN, "mv", "/next", _client.strip(path)], check=True)
    else:
        os.replace(aside, path)


class Raced(_file.File):
    """Version 2 comes between the first opens of rank 0 and rank 1."""
    is_first = True

    def _open(self, *arguments: Any) -> None:
        if self.is_first and self.group.rank == 1:
            barrier.wait()
            publish(self.path, 2)
        super()._open(*arguments)
        if self.is_first and self.group.rank == 0:
            barrier.wait()
        self.is_first = False


def replace_shard() -> _alone.Samples:
    """A loader that is opened too late refuses a shard. Returns one that was in time."""
    subprocess.run([CAPSTAN, "mkdir", "/data"], check=True)
    publish("capstan:/data/shard", 1)
    subprocess.run([CAPSTAN, "index", "--record-size", "1000", "capstan:/data"], check=True)
    early = _alone.Samples("capstan:/data")
    publish("capstan:/data/shard", 2)
    try:
        _alone.Samples("capstan:/data").get([1])
    except Error as error:
        assert error.code == -errno.EBADMSG, error
        return early
    raise AssertionError("two versions of a shard were read")


def main() -> None:
    loader = replace_shard()
    files: list[Raced] = []
    for path in "capstan:/replaced", "capstan:/removed", sys.argv[1] + "/replaced":
        publish(path, 1)
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            files += pool.map(lambda rank: Raced(Rank(rank), path, False), (0, 1))
    publish("capstan:/replaced", 3)
    subprocess.run([CAPSTAN, "rm", "/removed"], check=True)
    time.sleep(float(sys.argv[2]))
    assert (loader.get([150])[0][0] == 1).all()
    for file in files:
        data = numpy.zeros(SIZE, numpy.uint8)
        file.read_piece(0, data, True)
        assert (data == 2).all(), (file.path, file.group.rank, set(data))
        file.close()


main()
