# SPDX-License-Identifier: BSD-3-Clause
"""evicted_outputs.py STEP TOP [PREFIX]: the programs of test_evicted_outputs.sh.

TOP is the job's output on a mount. With PREFIX, files are opened as PREFIX/NAME instead.
"""
from __future__ import annotations

import os
import random
import subprocess
import sys
from pathlib import Path

TOP = Path(sys.argv[2])
PREFIX = sys.argv[3] if len(sys.argv) > 3 else str(TOP)
SIZE = 1_200_000  # on two targets
NAMES = ["appended", "patched", "emptied", "cut", "renamed", "dir/moved", "linked", "removed",
         "replaced", "last", "private", "touched", "mpi", "out", "open"]


def bytes_of(name: str, size: int = SIZE) -> bytes:
    return random.Random(name).randbytes(size)


def capstan(*words: str) -> str:
    return subprocess.run(["capstan", *words], check=True, stdout=subprocess.PIPE, text=True).stdout


def commit() -> None:
    capstan("commit", "--wait", str(TOP))


def absent() -> set[str]:
    return {line.split("/run/")[1] for line in capstan("tier", "status", "/run").splitlines()
            if line.startswith("absent")}


def read(name: str) -> bytes:
    with open(f"{PREFIX}/{name}", "rb") as file:
        return file.read()


def write(name: str, data: bytes, mode: str = "wb", offset: int = 0) -> None:
    with open(f"{PREFIX}/{name}", mode) as file:
        if offset:
            file.seek(offset)
        file.write(data)


def changed() -> dict[str, bytes]:
    """The tree after change()."""
    tree = {name: bytes_of(name) for name in NAMES}
    tree["appended"] += b"tail"
    tree["patched"] = tree["patched"][:7] + b"patch" + tree["patched"][12:]
    tree["cut"] = tree["cut"][:100]
    tree["linked"] = tree["link"] = tree["linked"] + b"both"
    tree["new name"] = tree.pop("renamed")
    tree["other/moved"] = tree.pop("dir/moved")
    tree["previous"] = tree["last"]
    tree["emptied"] = tree["replaced"] = tree["last"] = b"new"
    del tree["removed"], tree["out"]
    return tree


def make() -> None:
    (TOP / "dir").mkdir()
    for name in NAMES:
        write(name, bytes_of(name))
    os.chmod(TOP / "private", 0o600)
    os.utime(TOP / "private", ns=(5, 1_500_000_000_123_456_789))


def change() -> None:
    """Do to absent files what programs do to any."""
    assert absent() == set(NAMES), absent()
    stat = os.stat(f"{PREFIX}/private")
    assert (stat.st_mode & 0o777, stat.st_mtime_ns) == (0o600, 1_500_000_000_123_456_789), stat
    readers = {name: open(TOP / name, "rb") for name in ("removed", "replaced")}
    follower = open(f"{PREFIX}/appended", "rb", buffering=0)
    assert follower.read() == bytes_of("appended")
    write("appended", b"tail", "ab")
    assert follower.read() == b"tail"
    write("patched", b"patch", "r+b", 7)
    write("emptied", b"new")
    os.truncate(f"{PREFIX}/cut", 100)
    os.link(f"{PREFIX}/linked", f"{PREFIX}/link")
    write("link", b"both", "ab")
    for old, new in [("renamed", "new name"), ("dir", "other"), ("last", "previous")]:
        os.rename(f"{PREFIX}/{old}", f"{PREFIX}/{new}")
    os.unlink(f"{PREFIX}/removed")
    for name in ("replaced", "last"):
        write("temporary", b"new")
        os.rename(f"{PREFIX}/temporary", f"{PREFIX}/{name}")
    os.chmod(f"{PREFIX}/private", 0o400)
    os.utime(f"{PREFIX}/touched")
    (TOP / "../tmp").mkdir()
    os.rename(TOP / "out", TOP / "../tmp/out")
    open(f"{PREFIX}/open", "r+b").close()
    for turn in range(5):  # until no commit needs the old files
        commit()
        write("turn", b"x" * turn)
    os.unlink(TOP / "turn")
    commit()
    assert absent() >= {"new name", "other/moved", "previous", "private", "open"}, absent()
    for name, file in readers.items():
        assert file.read() == bytes_of(name), name
    assert (TOP / "../tmp/out").read_bytes() == bytes_of("out")
    os.unlink(TOP / "../tmp/out")
    check()


def check() -> None:
    tree = changed()
    assert {str(path.relative_to(TOP)) for path in TOP.rglob("*")
            if path.is_file() and ".capstan-commits" not in path.parts} == set(tree)
    for name, data in tree.items():
        assert read(name) == data, name


def mpi() -> None:
    from mpi4py import MPI
    world = MPI.COMM_WORLD
    for name, is_emptied in [("mpi", False), ("open", True)]:
        file = MPI.File.Open(world, f"{PREFIX}/{name}", MPI.MODE_RDWR)
        if is_emptied:
            file.Set_size(0)
        file.Iwrite_at(4 * world.rank, b"rank").Wait()
        file.Close()
    assert (TOP / "mpi").read_bytes() == b"rankrank" + bytes_of("mpi")[8:]
    assert (TOP / "open").read_bytes() == b"rankrank"


def flood() -> None:
    """Write without rest, and without asking for commits. Then read all, and extend the first."""
    for number in range(int(os.environ["FILES"])):
        write(f"{number:03}", bytes_of(str(number), 4 << 20))
    for number in range(int(os.environ["FILES"])):
        assert read(f"{number:03}") == bytes_of(str(number), 4 << 20)
    write("000", b"tail", "ab")


globals()[sys.argv[1]]()
