# SPDX-License-Identifier: BSD-3-Clause
"""For test_read_bytes.sh: read_bytes.py make|WAY DIRECTORY. The servers count what they send."""
from __future__ import annotations

import concurrent.futures
import io
import json
import mmap
import os
import random
import subprocess
import sys
import time
import zipfile
from typing import Callable

KIB, MIB = 1 << 10, 1 << 20
DATA = random.Random(1).randbytes(24 * MIB)
PLACES = random.Random(2).sample(range(len(DATA) - MIB), 20)
MEMBER, COLUMN, FOOTER = 200_000, 100_000, 64 * KIB
way, top = sys.argv[1:]


def make() -> None:
    for kind in "plain", "sealed":
        os.mkdir(f"{top}/{kind}")
        with open(f"{top}/{kind}/data", "wb") as file:
            file.write(DATA)
        with zipfile.ZipFile(f"{top}/{kind}/zip", "w") as archive:
            for i in range(100):
                archive.writestr(str(i), DATA[i:i + MEMBER])
    subprocess.run(["capstan", "seal", "-r", "/sealed"], check=True)


def counted(name: str) -> int:
    status = json.loads(subprocess.check_output(["capstan", "status", "--json"]))
    return sum(target[name] for target in status["targets"])


def check(job: Callable[[str], None], path: str, most: float, counter: str = "bytes_sent") -> None:
    with open(path, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    before = counted(counter)
    job(path)
    cost = counted(counter) - before
    print(f"{way}: {job.__name__} of {path[len(top):]}: {cost} {counter}, of at most {most:.0f}")
    assert 0 < cost <= most


def records(path: str) -> None:
    with open(path, "rb") as file:
        for at in PLACES:
            file.seek(at)
            assert file.read(2048) == DATA[at:at + 2048]


def windows(path: str) -> None:
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as tokens:
        for at in PLACES:
            assert tokens[at:at + 2048] == DATA[at:at + 2048]


def members(path: str) -> None:
    with zipfile.ZipFile(path) as archive:
        for i in random.Random(3).sample(range(100), 10):
            assert archive.read(str(i)) == DATA[i:i + MEMBER]


def columns(path: str) -> None:
    """Reads that are announced by posix_fadvise(2)."""
    with open(path, "rb", 0) as file:
        assert os.pread(file.fileno(), FOOTER, len(DATA) - FOOTER) == DATA[-FOOTER:]
        for at in PLACES:
            os.posix_fadvise(file.fileno(), at, COLUMN, os.POSIX_FADV_WILLNEED)
        for at in PLACES:
            assert os.pread(file.fileno(), COLUMN, at) == DATA[at:at + COLUMN]


def advised_mapping(path: str) -> None:
    with open(path, "rb", 0) as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as whole:
        assert os.pread(file.fileno(), FOOTER, len(DATA) - FOOTER) == DATA[-FOOTER:]
        for at in PLACES:
            os.posix_fadvise(file.fileno(), at, COLUMN, os.POSIX_FADV_WILLNEED)
        assert all(whole[at] == DATA[at] for at in PLACES) and whole[:] == DATA


def stream(path: str, begin: int = 0, end: int = len(DATA)) -> None:
    with open(path, "rb") as file:
        file.seek(begin)
        for at in range(begin, end, 10240):
            assert file.read(10240) == DATA[at:at + 10240]


def many_streams(path: str) -> None:
    """More of them than the mount has sessions to lend."""
    with concurrent.futures.ThreadPoolExecutor(24) as pool:
        list(pool.map(lambda at: stream(path, at, at + MIB), range(0, len(DATA), MIB)))


def check_reads(kind: str) -> None:
    data = f"{top}/{kind}/data"
    is_cheap = kind == "sealed" or way != "default"
    buffer = max((8 if is_cheap else 64) * KIB, io.DEFAULT_BUFFER_SIZE)
    check(records, data, len(PLACES) * (buffer + 2 * mmap.PAGESIZE))
    if way != "preload":
        check(windows, data, len(PLACES) * 160 * KIB)
        advised_mapping(data)
    has_pages = way != "preload"
    check(members, f"{top}/{kind}/zip", 10 * (MEMBER + (704 * KIB if has_pages else 2 * buffer)))
    check(columns, data, len(PLACES) * COLUMN * 1.3)
    if kind == "sealed":  # the leases of other files end with time
        check(stream, data, len(DATA) * 1.2)
        check(stream, data, len(DATA) / (160 * KIB), "requests")
    many_streams(data)


def check_writes() -> None:
    """A writer keeps its large buffer, and a stream sees what is written ahead of it."""
    path = f"{top}/{way}"
    subprocess.run(["capstan", "cp", "capstan:/plain/data", f"capstan:/{way}"], check=True)
    for name, mode in (path, "ab"), (path + ".new", "w+b"):
        with open(name, mode) as file:
            assert os.fstat(file.fileno()).st_blksize == MIB, mode
    with open(path, "rb", 0) as reader, open(path, "r+b", 0) as writer:
        for at in range(0, 2 * MIB, 32 * KIB):
            assert reader.read(32 * KIB) == DATA[at:at + 32 * KIB]
        os.pwrite(writer.fileno(), bytes(MIB), 2 * MIB)
        for _ in range(32):
            assert reader.read(32 * KIB) == bytes(32 * KIB)


def check_parquet() -> None:
    """PyArrow itself reads one of eight columns, in three row groups."""
    import pyarrow.parquet

    size = len(DATA) // 8
    table = pyarrow.table({str(i): pyarrow.Array.from_buffers(
        pyarrow.int64(), size // 8, [None, pyarrow.py_buffer(DATA[i * size:(i + 1) * size])])
        for i in range(8)})
    pyarrow.parquet.write_table(table, f"{top}/table", row_group_size=MIB // 8,
                                compression="none", use_dictionary=False)

    def one_column(path: str) -> None:
        assert pyarrow.parquet.read_table(path, columns=["3"])["3"].equals(table["3"])

    time.sleep(2.2)  # other clients' changes keep grants away for 2 s
    # A stream's session may read 3 MiB ahead in vain before it holds back (readahead.c).
    # Earlier checks have left it any part of that, so these columns use the rest up.
    for column in "0", "5", "7":
        pyarrow.parquet.read_table(f"{top}/table", columns=[column])
    check(one_column, f"{top}/table", size * 1.5)


if way == "make":
    make()
elif way == "pyarrow":
    check_parquet()
else:
    check_reads("sealed")  # first, since it must not change how other files are read
    if way in ("default", "over-mount"):
        time.sleep(2.2)  # other clients' changes keep grants away for 2 s
    check_reads("plain")
    check_writes()
