# SPDX-License-Identifier: BSD-3-Clause
"""A random program for commit_model.py, which records its own history.

Each call is first made in a local directory. That decides whether the call is valid, and what the
tree is afterwards. The program then makes the call in the cluster, in one of its ways.
"""
from __future__ import annotations

import os
import random
import shutil
import subprocess
import time
import zlib
from collections import deque
from pathlib import Path
from typing import Any, Iterable, Iterator

Tree = dict[str, str]  # by name: "directory", "-> TARGET", or a file's size and checksum
Call = tuple[Any, ...]

# Frameworks give these names a meaning. Capstan must not.
NAMES = ["a", "a-wal", "b", "latest", ".metadata", "step-1", "step-2", "x.tmp", "log.txt", "é 1"]
PIECE = 1 << 16  # a write within one aligned piece is atomic
DEPTH_MAX = 3
KEPT_SEC = 0.15  # by capstan-posix(7), a mount may so long see a directory that another has removed
RANKS = ["rank-0.pt", "rank-1.pt", "rank-2.pt"]
FOREIGN = "notes-"  # the program leaves such files alone


def describe(data: bytes) -> str:
    return f"{len(data)} bytes, {zlib.crc32(data):08x}"


def read_tree(top: Path, known: dict[int, str] | None = None, prefix: str = "") -> Tree:
    """`known` has descriptions of files by inode, and gets the missing ones."""
    tree, known = {}, {} if known is None else known
    for entry in list(os.scandir(top)):
        name = prefix + entry.name
        if entry.is_symlink():
            tree[name] = "-> " + os.readlink(entry)
        elif entry.is_dir():
            tree[name] = "directory"
            tree.update(read_tree(Path(entry), known, name + "/"))
        else:
            if entry.inode() not in known:
                known[entry.inode()] = describe(Path(entry).read_bytes())
            tree[name] = known[entry.inode()]
    return tree


class Posix:
    """Calls on a mount, or in a local directory."""

    def __init__(self, top: Path) -> None:
        self.top = top

    def open(self, name: str, mode: str) -> Any:
        return open(self.top / name, mode + "b", buffering=0)

    def write(self, file: Any, offset: int, data: bytes) -> None:
        file.seek(offset)
        assert file.write(data) == len(data)

    def truncate(self, file: Any, size: int) -> None:
        file.truncate(size)

    def close(self, file: Any) -> None:
        file.close()

    def die(self, file: Any) -> None:
        """Another process writes a line's end, and is killed with the file open."""
        file.seek(0, os.SEEK_END)
        subprocess.run(["sh", "-c", "echo; kill -9 $$"], stdout=file)
        file.close()

    def mkdir(self, name: str) -> None:
        os.mkdir(self.top / name)

    def rmdir(self, name: str) -> None:
        os.rmdir(self.top / name)

    def unlink(self, name: str) -> None:
        os.unlink(self.top / name)

    def rename(self, name: str, new: str) -> None:
        os.rename(self.top / name, self.top / new)

    def link(self, name: str, new: str) -> None:
        os.link(self.top / name, self.top / new, follow_symlinks=False)

    def symlink(self, target: str, new: str) -> None:
        os.symlink(target, self.top / new)


class Python(Posix):
    """Calls of capstan.fsspec, where it has them."""

    def __init__(self, top: Path) -> None:
        import capstan.fsspec
        super().__init__(top)
        self.fs = capstan.fsspec.FileSystem(auto_mkdir=False)

    def open(self, name: str, mode: str) -> Any:
        return self.fs.open(f"/{self.top.name}/{name}", mode + "b")

    def write(self, file: Any, offset: int, data: bytes) -> None:
        super().write(file, offset, data)
        file.flush()

    def mkdir(self, name: str) -> None:
        self.fs.mkdir(f"/{self.top.name}/{name}")

    def rmdir(self, name: str) -> None:
        self.fs.rmdir(f"/{self.top.name}/{name}")

    def unlink(self, name: str) -> None:
        self.fs.rm_file(f"/{self.top.name}/{name}")


class Mpi(Posix):
    """Files by MPI-IO, and names on a mount."""

    def open(self, name: str, mode: str) -> Any:
        from mpi4py import MPI
        file = MPI.File.Open(MPI.COMM_SELF, f"capstan:/{self.top.name}/{name}",
                             MPI.MODE_RDWR | MPI.MODE_CREATE)
        if mode == "w":
            file.Set_size(0)
        return file

    def write(self, file: Any, offset: int, data: bytes) -> None:
        file.Write_at(offset, data)

    def truncate(self, file: Any, size: int) -> None:
        file.Set_size(size)

    def close(self, file: Any) -> None:
        file.Close()


class Files:
    """Makes calls, and keeps the open files by their numbers."""

    def __init__(self) -> None:
        self.open: dict[int, tuple[Posix, Any]] = {}
        self.time_ns = 0

    def call(self, way: Posix, verb: str, *arguments: Any) -> None:
        if verb == "open":
            self.open[arguments[0]] = way, way.open(*arguments[1:])
        elif verb in ("write", "truncate", "close", "die"):
            way, file = (self.open.pop if verb in ("close", "die") else self.open.__getitem__)(
                arguments[0])
            getattr(way, verb)(file, *arguments[1:])
        elif verb == "note_time":
            self.time_ns = os.stat(way.top / arguments[0]).st_mtime_ns
        elif verb == "restore_time":
            os.utime(way.top / arguments[0], ns=(self.time_ns, self.time_ns))
        else:
            getattr(way, verb)(*arguments)

    def close(self) -> None:
        while self.open:
            way, file = self.open.popitem()[1]
            way.close(file)


class Program:
    """One job's program. `history` has the tree at its start, and after each call."""

    def __init__(self, rng: random.Random, ways: list[Posix], shadow: Path, largest: int) -> None:
        self.rng, self.ways, self.largest = rng, ways, largest
        shutil.rmtree(shadow, ignore_errors=True)
        shutil.copytree(ways[0].top, shadow, symlinks=True, copy_function=shutil.copyfile)
        self.shadow, self.shadow_files, self.files = Posix(shadow), Files(), Files()
        self.known: dict[int, str] = {}
        self.tree = read_tree(shadow, self.known)  # after the planned calls
        self.history, self.calls = [self.tree], ["start"]
        self.planned: deque[tuple[Call, Tree]] = deque()
        self.logs: list[int] = []
        self.opens = 0
        self.removed: dict[str, float] = {}  # when a directory of this last name has gone

    @property
    def now(self) -> int:
        return len(self.history) - 1

    def run(self, count: int) -> None:
        """Make some calls. They are planned first, so that they follow each other closely."""
        while len(self.planned) < count:
            self.plan(self.rng.choice(self.ACTIONS)(self))
        for _ in range(count):
            call, tree = self.planned.popleft()
            way = self.rng.choice(self.ways)
            words = (describe(word) if isinstance(word, bytes) else word for word in call)
            self.calls.append(f"{type(way).__name__} {tuple(words)}")
            self.outwait_kernel(call)
            self.files.call(way, *call)
            if call[0] in ("rmdir", "rename") and self.history[-1].get(call[-1]) == "directory":
                self.removed[os.path.basename(call[-1])] = time.monotonic()
            self.history.append(tree)

    def outwait_kernel(self, call: Call) -> None:
        for word in call[1:] if len(self.ways) > 1 or type(self.ways[0]) is not Posix else ():
            if isinstance(word, str) and call[0] != "rmdir":
                time.sleep(max(0, self.removed.get(os.path.basename(word), 0) + KEPT_SEC
                               - time.monotonic()))

    def come_to_rest(self) -> None:
        """Finish the planned calls, and close all files."""
        self.plan(("close", self.logs.pop()) for _ in list(self.logs))
        self.run(len(self.planned))

    def play(self, calls: Iterable[Call]) -> None:
        """Make these calls on the first mount, which marks its open files."""
        self.come_to_rest()
        self.ways = [Posix(self.ways[0].top)]
        time.sleep(KEPT_SEC * bool(self.removed))
        self.plan(iter(calls))
        self.run(len(self.planned))

    def close(self) -> None:
        self.files.close()
        self.shadow_files.close()

    def plan(self, action: Iterator[Call]) -> None:
        for call in action:
            if call[0] == "die":
                self.known.pop(self.stat(call[1]).st_ino, None)
            try:
                self.shadow_files.call(self.shadow, *call)
            except OSError:
                return
            if call[0] in ("open", "write", "truncate"):
                self.known.pop(self.stat(call[1]).st_ino, None)
            self.tree = read_tree(self.shadow.top, self.known)
            self.planned.append((call, self.tree))

    # Draws. No path leads through a symbolic link.

    def stat(self, number: int) -> os.stat_result:
        return os.fstat(self.shadow_files.open[number][1].fileno())

    def names(self, *kinds: str) -> list[str]:
        """The names whose description begins with one of `kinds`; by default the files."""
        return sorted(name for name, what in self.tree.items() if not name.startswith(FOREIGN)
                      and what.startswith(kinds or tuple("0123456789")))

    def any_name(self) -> str:
        parents = [name + "/" for name in self.names("d") if name.count("/") < DEPTH_MAX - 1]
        return self.rng.choice(["", *parents]) + self.rng.choice(NAMES)

    def old(self, *kinds: str) -> str:
        return self.rng.choice(self.names(*kinds) or ["missing"])

    def writable(self) -> str:
        while self.tree.get(name := self.any_name(), "").startswith("->"):
            pass
        return name

    def data(self) -> bytes:
        size = self.rng.randint(1, self.rng.choice([9, 300, 9000, self.largest]))
        return bytes(size) if self.rng.random() < 0.05 else self.rng.randbytes(size)

    # Actions, which yield their calls. An action ends at its first invalid call.

    def opened(self, name: str, mode: str) -> Iterator[Call]:
        self.opens += 1
        yield "open", self.opens, name, mode

    def written(self, number: int, offset: int, data: bytes) -> Iterator[Call]:
        while data:
            length = PIECE - offset % PIECE
            yield "write", number, offset, data[:length]
            offset, data = offset + length, data[length:]

    def extended(self, number: int) -> Iterator[Call]:
        yield from self.written(number, self.stat(number).st_size, self.data())

    def create(self, name: str = "", mode: str = "w") -> Iterator[Call]:
        yield from self.opened(name or self.writable(), mode)
        for _ in range(self.rng.choice([0, 1, 1, 1, 2])):
            yield from self.extended(self.opens)
        yield "close", self.opens

    def recreate(self) -> Iterator[Call]:
        yield from self.create(self.old())

    def append(self) -> Iterator[Call]:
        yield from self.create(self.old(), "a")

    def log(self) -> Iterator[Call]:
        """Append to a file that stays open, and perhaps count its records in its header."""
        if len(self.logs) < self.rng.randint(1, 2):
            yield from self.opened(self.writable(), self.rng.choice(["w", "r+"]))
            self.logs.append(self.opens)
        number = self.rng.choice(self.logs)
        yield from self.extended(number)
        if self.rng.random() < 0.2 and "a" not in self.shadow_files.open[number][1].mode:
            yield "write", number, 0, self.rng.randbytes(1)

    def line(self, number: int) -> Iterator[Call]:
        yield "write", number, self.stat(number).st_size, b"loss %f\n" % self.rng.random()

    def text_log(self) -> Iterator[Call]:
        """Add lines to a log that stays open, and was opened as by `>` or `>>`."""
        if not self.logs or self.rng.random() < 0.3:
            yield from self.opened(name := self.writable(), "w")
            if self.rng.random() < 0.5:
                yield "close", self.opens
                yield from self.opened(name, "a")
            self.logs.append(self.opens)
        yield from self.line(self.logs[-1])

    def fresh(self, name: str, mode: str) -> Iterator[Call]:
        """Open a name of the top, which other actions may have given to anything."""
        if not self.tree.get(name, "0")[0].isdigit():
            yield "rename", name, f"aside-{self.rng.getrandbits(32)}"
        yield from self.opened(name, mode)

    def ranks(self, dead: int = 0) -> Iterator[Call]:
        """Ranks overwrite their files, and finish at different times. So many are killed."""
        numbers = []
        for name in RANKS:
            yield from self.fresh(name, "w")
            numbers.append(self.opens)
            yield "write", self.opens, 0, b"\0" + self.rng.randbytes(20)
        for left, number in reversed(list(enumerate(self.rng.sample(numbers, len(numbers))))):
            yield from self.written(number, self.stat(number).st_size, self.data() + b"\0")
            yield "die" if left < dead else "close", number

    def note(self, name: str) -> Iterator[Call]:
        yield from self.fresh(name, "w")
        yield from self.line(self.opens)
        yield "close", self.opens

    def killed_after_save(self) -> Iterator[Call]:
        yield from self.fresh("train.log", self.rng.choice("wa"))
        log = self.opens
        yield from self.line(log)
        yield from self.create(f"step-{self.rng.getrandbits(32)}.pt")
        yield from self.line(log)
        yield "die", log

    def rewrite(self) -> Iterator[Call]:
        """Change both ends in place. The size stays, and sometimes the time too."""
        name, is_backdated = self.old(), self.rng.random() < 0.3
        yield from [("note_time", name)] * is_backdated
        yield from self.opened(name, "r+")
        last = max(self.stat(self.opens).st_size - 1, 0)
        for offset in self.rng.sample([0, last, self.rng.randint(0, last)], self.rng.randint(1, 3)):
            yield "write", self.opens, offset, self.rng.randbytes(1)
        yield "close", self.opens
        yield from [("restore_time", name)] * is_backdated

    def regrow(self) -> Iterator[Call]:
        """Cut a file, and write behind its old end. By its size alone, it has only grown."""
        yield from self.opened(self.old(), "r+")
        size = self.stat(self.opens).st_size
        yield "truncate", self.opens, self.rng.randint(0, size)
        if self.rng.random() < 0.7:
            yield from self.written(self.opens, size, self.data())
        yield "close", self.opens

    def replace(self) -> Iterator[Call]:
        name = self.writable()
        yield from self.create(name)
        yield "rename", name, self.old()

    def checkpoint(self) -> Iterator[Call]:
        name = self.any_name()
        yield "mkdir", name
        for part in self.rng.sample(NAMES, self.rng.randint(0, 3)):
            yield from self.create(f"{name}/{part}")
        if self.rng.random() < 0.4:
            yield "rename", name, self.rng.choice(NAMES)

    def rename(self) -> Iterator[Call]:
        yield "rename", self.old(""), self.any_name()

    def shuttle(self) -> Iterator[Call]:
        """Move to and fro, so that a listing can find a name twice or not at all."""
        here, there = self.old(""), self.any_name()
        for _ in range(self.rng.randint(2, 9)):
            yield "rename", here, there
            here, there = there, here

    def swap(self) -> Iterator[Call]:
        one, other, aside = self.old(""), self.old(""), f"aside-{self.rng.getrandbits(32)}"
        if not f"{one}/".startswith(f"{other}/") and not f"{other}/".startswith(f"{one}/"):
            yield from [("rename", one, aside), ("rename", other, one), ("rename", aside, other)]

    def link(self) -> Iterator[Call]:
        if self.rng.random() < 0.5:
            yield "link", self.old(), self.any_name()
        else:
            yield "symlink", self.rng.choice(NAMES), self.any_name()

    def remove(self) -> Iterator[Call]:
        """Remove a file or a tree. Sometimes its name comes back, as either kind."""
        top = self.old("")
        for name in reversed(self.names("")):
            if f"{name}/".startswith(f"{top}/"):
                yield "rmdir" if self.tree[name] == "directory" else "unlink", name
        if self.rng.random() < 0.3:
            yield from self.rng.choice([iter([("mkdir", top)]), self.create(top)])

    ACTIONS = [create, create, recreate, append, append, log, log, log, rewrite, rewrite, regrow,
               replace, checkpoint, checkpoint, rename, shuttle, swap, link, remove, remove,
               text_log, text_log, ranks]
