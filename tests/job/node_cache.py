# SPDX-License-Identifier: BSD-3-Clause
"""node_cache.py make | read HOSTS | count | write MIB: data and programs of test_node_cache.sh.

Jobs import data/ or few/. The directory oracle/ has plain copies, outside the view.
"""
import os
import pathlib
import random
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable

SEED = int(os.environ.get("CAPSTAN_SEED", 1))
BIG, OTHER, FEW = 24_000_001, 300_000, 8 << 20
NENTRIES, COPIED_BYTES = 8, 40  # in struct node_cache_head
rng = random.Random(SEED)

if sys.argv[1] == "make":
    os.makedirs("data/small/a")
    pathlib.Path("data/big").write_bytes(rng.randbytes(BIG))
    pathlib.Path("data/other").write_bytes(rng.randbytes(OTHER))
    os.mkdir("few")
    pathlib.Path("few/file").write_bytes(rng.randbytes(FEW))
    os.link("data/other", "source")
    for number in range(200):
        pathlib.Path(f"data/small/a/{number}").write_bytes(rng.randbytes(rng.randrange(1, 30000)))
    sys.exit()

from mpi4py import MPI  # noqa: E402

import capstan  # noqa: E402

ROOT = pathlib.Path(os.environ["CAPSTAN_CLUSTER"]).parent
CACHE = ROOT / f"node-cache.{os.uname().nodename}"
INSIDE = os.path.abspath("data")


def command(*words: str, stdin: bytes = b"") -> bytes:
    return subprocess.run(["capstan", *words], input=stdin, stdout=subprocess.PIPE,
                          check=True).stdout


def sent() -> int:
    return sum(map(int, re.findall(rb'"bytes_sent": (\d+)', command("status", "--json"))))


def soon(is_true: Callable[[], object], what: str) -> None:
    end = time.monotonic() + 200
    while not is_true():
        assert time.monotonic() < end, f"waited in vain until {what}"
        time.sleep(0.05)


def read_by_mpi(top: str, name: str, calls: int) -> None:
    """Blocking, nonblocking and collective reads, also beyond the end."""
    right = pathlib.Path("oracle", name).read_bytes()
    file = MPI.File.Open(MPI.COMM_WORLD, f"{top}/{name}")
    spans = [(rng.randrange(len(right)), rng.randrange(1, 1 << rng.randrange(1, 21)))
             for _ in range(calls)] + [(0, len(right) + 1)]
    for start in file.Read_at, file.Iread_at, file.Read_at_all:
        buffers = [bytearray(length) for _, length in spans]
        started = [start(offset, buffer) for (offset, _), buffer in zip(spans, buffers)]
        MPI.Request.Waitall([request for request in started if request is not None])
        for (offset, length), buffer in zip(spans, buffers):
            assert buffer == right[offset:offset + length].ljust(length, b"\0"), (name, offset)
    rows = min(len(right) // 5000, 100)
    file.Set_view(0, MPI.BYTE, MPI.BYTE.Create_vector(rows + 1, 3000, 5000).Commit())
    file.Read_all(buffer := bytearray(rows * 3000))
    assert buffer == b"".join(right[row * 5000:][:3000] for row in range(rows)), name
    file.Close()


def epoch() -> int:
    """Read all in every way, and return the bytes that the servers have sent for that."""
    before = sent()
    read_by_mpi("data", "big", 20)
    read_by_mpi("data", "other", 5)
    read_by_mpi(f"capstan:{INSIDE}", "other", 5)
    with capstan.Dataset("data/small", batch=16, seed=rng.randrange(1000)) as data:
        assert (sorted(bytes(sample.array) for batch in data for sample in batch) ==
                sorted(path.read_bytes() for path in pathlib.Path("oracle/small/a").iterdir()))
    with open("data/big", "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert file.read() == pathlib.Path("oracle/big").read_bytes()
    return sent() - before


def await_local() -> None:
    """An open may bring the first bytes of its file along."""
    soon(lambda: epoch() < 200_000, "an epoch is local")


def cached() -> int:
    return CACHE.stat().st_blocks * 512


def find_filler() -> list[int]:
    """On this test host alone."""
    found = subprocess.run(["pgrep", "--ns", str(os.getpid()), "--nslist", "uts", "-x",
                            "capstan-fill"], stdout=subprocess.PIPE, check=False)
    return [int(word) for word in found.stdout.split()]


def read(hosts: str) -> None:
    read_by_mpi("data", "other", 1)
    assert cached() <= 4096, "a short read has filled the cache"
    with open(CACHE, "r+b") as head:  # as if the filler were far ahead of the readers
        os.pwrite(head.fileno(), (6 * BIG).to_bytes(8, sys.byteorder), COPIED_BYTES)
    read_by_mpi("data", "big", 1)
    soon(lambda: cached() > 4096, "the filler has laid the index out")
    os.kill(find_filler()[0], signal.SIGKILL)
    assert cached() < 100_000, "the filler keeps no pace"
    await_local()
    print("ok: later epochs are local, also after a kill of the filler")

    with open(CACHE, "r+b") as damaged:
        for _ in range(300):
            os.pwrite(damaged.fileno(), b"damage", rng.randrange(100_000, BIG))
    assert epoch() > BIG
    print("ok: the servers answer for damaged blocks")

    # Each node's half fits only without the cache.
    command("put", "-", "/ballast", stdin=bytes([1]) * (140 << 20))
    assert cached() < 100_000
    epoch()
    assert cached() < 100_000
    command("rm", "/ballast")
    await_local()
    print("ok: the cache gives way to writes, and comes back")

    old = MPI.File.Open(MPI.COMM_WORLD, "data/big")
    right = pathlib.Path("oracle/big").read_bytes()
    command("unseal", f"{INSIDE}/big")
    changed = MPI.File.Open(MPI.COMM_WORLD, f"capstan:{INSIDE}/big", MPI.MODE_WRONLY)
    changed.Write_at(0, right[::-1])
    changed.Close()
    pathlib.Path("oracle/big").write_bytes(right[::-1])
    epoch()
    old.Read_at(0, kept := bytearray(BIG))
    assert kept == right
    old.Close()
    print("ok: an unsealed file has its new bytes, and an open one its old")

    for path in "source", "oracle/other":  # the first is a link to the real data/other
        pathlib.Path(path).write_bytes(right[:OTHER])
    outside = {name: os.environ[name]
               for name in ("PATH", "HOME", "HOSTS_STATE", "CAPSTAN_CLUSTER")}
    subprocess.run([hosts, "run", "h1", "capstan", "import", "data", INSIDE, "--include=/other"],
                   env=outside, check=True)
    epoch()
    print("ok: a changed source that is imported anew has its new bytes")


def comes_from_servers(file: MPI.File, right: bytes) -> bool:
    before = sent()
    file.Read_at(0, got := bytearray(len(right)))
    assert got == right
    return sent() - before >= len(right)


def await_few() -> int:
    """Read few/file until it is local, and return how often that was."""
    right, reads = pathlib.Path("oracle/few").read_bytes(), []
    file = MPI.File.Open(MPI.COMM_WORLD, "few/file")

    def is_local() -> bool:
        reads.append(comes_from_servers(file, right))
        return not reads[-1] and cached() > len(right)

    soon(is_local, "a read is local")
    file.Close()
    return len(reads)


def count() -> None:
    pathlib.Path("expected").write_text(str(await_few() * FEW))


def write(mib: str) -> None:
    """out/earlier is an earlier job's result."""
    results = {"earlier": pathlib.Path("oracle/few").read_bytes(), "new": rng.randbytes(FEW // 4)}
    pathlib.Path("out/new").write_bytes(results["new"])
    files = {name: MPI.File.Open(MPI.COMM_WORLD, f"out/{name}") for name in results}

    def change_results() -> None:
        for name, file in files.items():
            command("commit", "--wait", "out")
            assert all(comes_from_servers(file, results[name]) for _ in range(5)), name
            results[name] = results[name][::-1]
            with open(f"out/{name}", "r+b") as changed:
                changed.write(results[name])
            assert comes_from_servers(file, results[name]), name

    await_few()
    with open(CACHE, "rb") as head:
        assert int.from_bytes(os.pread(head.fileno(), 8, NENTRIES), sys.byteorder) == 1
    change_results()
    least = cached()
    for number in range(int(mib) // 4):
        pathlib.Path(f"out/step-{number}").write_bytes(b"%7d\n" % number * (4 << 17))
        least = min(least, cached())
        assert pathlib.Path("few/file").read_bytes() == pathlib.Path("oracle/few").read_bytes()
    assert least < 100_000, "the cache has kept its room"
    print("ok: the cache gives way to results that exceed the scratch")
    change_results()
    for file in files.values():
        file.Close()
    print("ok: results come from the servers, also after their commit and eviction")


print("seed", SEED)
{"read": read, "count": count, "write": write}[sys.argv[1]](*sys.argv[2:])
