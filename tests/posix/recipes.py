# SPDX-License-Identifier: BSD-3-Clause
"""The usual recipes for durable changes, and what ext4 promises after each step.

    recipes.py list                   the recipes, each with its number of steps
    recipes.py prepare RECIPE DIR     make the state before the first step
    recipes.py cut RECIPE DIR N DISK  take N steps, then cut the power of DISK
    recipes.py check RECIPE DIR N     fail unless the promises are kept

A recipe is a generator that yields after each step. The power goes within the
process that has taken the steps, so that neither a close nor an exit can help.
"""

import fcntl
import itertools
import os
import sqlite3
import struct
import subprocess
import sys
from typing import Iterator, Optional

Steps = Iterator[None]

SHUTDOWN = 0x8004587D  # EXT4_IOC_SHUTDOWN
NO_FLUSH = struct.pack("I", 2)
NAMES = [str(number) for number in range(16)]  # enough for every target


def write(path: str, text: str) -> int:
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
    os.write(fd, text.encode())
    return fd


def read(path: str) -> Optional[str]:
    try:
        with open(path) as file:
            return file.read()
    except FileNotFoundError:
        return None


def sync_directory(path: str) -> None:
    os.fsync(os.open(path, os.O_RDONLY | os.O_DIRECTORY))


class Replace:
    """Write, fsync, rename, fsync the directory."""

    count = 4

    def prepare(self) -> None:
        for name in NAMES:
            os.fsync(write(name, "old"))
        sync_directory(".")

    def steps(self) -> Steps:
        fds = [write(name + ".tmp", "new") for name in NAMES]
        yield
        for fd in fds:
            os.fsync(fd)
        yield
        for name in NAMES:
            os.rename(name + ".tmp", name)
        os.mkdir("done")  # renames between targets sync by themselves; this does not
        yield
        sync_directory(".")
        yield

    def check(self, taken: int) -> None:
        allowed = {
            1: [("old", None), ("old", ""), ("old", "new"), ("old", "\0\0\0")],
            2: [("old", "new")],
            3: [("old", "new"), ("new", None)],
            4: [("new", None)],
        }[taken]
        for name in NAMES:
            found = read(name), read(name + ".tmp")
            assert found in allowed, (name, found)
        assert taken < 4 or os.path.isdir("done")


class Tree:
    """The fsync of a new file keeps the new directories above it."""

    count = 1
    path = "/".join(NAMES)

    def prepare(self) -> None:
        sync_directory(".")

    def steps(self) -> Steps:
        os.makedirs(self.path)
        os.fsync(write(self.path + "/file", "new"))
        yield

    def check(self, taken: int) -> None:
        assert read(self.path + "/file") == "new"


class Dirsync:
    """With the mount option, each change of a name is durable by itself."""

    changes = [
        lambda name: os.mkdir(name + ".dir"),
        lambda name: os.open(name + ".file", os.O_CREAT),
        lambda name: os.symlink("text", name + ".symlink"),
        lambda name: os.link(name + ".file", name + ".link"),
        lambda name: os.rename(name + ".file", name + ".moved"),
        lambda name: os.unlink(name + ".symlink"),
        lambda name: os.rmdir(name + ".dir"),
    ]
    kinds = [
        "dir",
        "dir file",
        "dir file symlink",
        "dir file symlink link",
        "dir moved symlink link",
        "dir moved link",
        "moved link",
    ]
    count = len(changes)

    def prepare(self) -> None:
        sync_directory(".")

    def steps(self) -> Steps:
        for change in self.changes:
            for name in NAMES:
                change(name)
            yield

    def check(self, taken: int) -> None:
        kinds = self.kinds[taken - 1].split()
        wanted = {f"{name}.{kind}" for name in NAMES for kind in kinds}
        assert set(os.listdir()) == wanted, set(os.listdir()) ^ wanted


class Sqlite:
    """A transaction commits when its journal's name has durably gone."""

    count = 4

    def connect(self) -> sqlite3.Connection:
        # The preload library has no locks, and a restarted server delays them.
        name = "file:base?vfs=unix-none"
        base = sqlite3.connect(name, uri=True, isolation_level=None)
        base.execute("pragma synchronous = extra")
        base.execute("pragma cache_size = 2")  # pages change before the commit
        return base

    def prepare(self) -> None:
        self.connect().execute(
            "create table rows as with recursive n(i) as (values (1) union "
            "select i + 1 from n where i < 20) "
            "select 0 as version, zeroblob(3000) from n"
        )

    def steps(self) -> Steps:
        base = self.connect()
        while True:
            base.execute("begin")
            base.execute("update rows set version = version + 1")
            yield
            base.execute("commit")
            yield

    def check(self, taken: int) -> None:
        base = self.connect()
        assert base.execute("pragma integrity_check").fetchall() == [("ok",)]
        found = base.execute("select version from rows").fetchall()
        assert found == [(taken // 2,)] * 20, found


class Git:
    """Git syncs files and no directories. It counts on the order of changes."""

    count = 4

    def git(self, *words: str) -> str:
        settings = "core.fsync=all", "user.name=Test", "user.email=test@invalid"
        options = [word for setting in settings for word in ("-c", setting)]
        return subprocess.check_output(["git", *options, *words], text=True)

    def prepare(self) -> None:
        self.git("init", "-q", "-b", "main", "--template=")
        self.git("commit", "-q", "--allow-empty", "-m", "old")
        for path in ".git/HEAD", ".git/config", ".git/refs/heads":
            os.fsync(os.open(path, os.O_RDONLY))

    def steps(self) -> Steps:
        for name in NAMES:
            os.close(write(name, name))
        self.git("add", ".")
        yield
        self.git("commit", "-q", "-m", "new")
        yield
        self.git("tag", "tag")
        yield
        sync_directory(".git/refs/tags")
        yield

    def check(self, taken: int) -> None:
        self.git("fsck", "--no-dangling", "--no-reflogs")
        allowed = {1: ["old"], 2: ["old", "new"]}.get(taken, ["new"])
        assert self.git("log", "-1", "--format=%s").strip() in allowed
        if taken == 4:
            assert self.git("show", "tag:" + NAMES[-1]) == NAMES[-1]


RECIPES = {
    kind.__name__.lower(): kind() for kind in (Replace, Tree, Dirsync, Sqlite, Git)
}


def main(verb: str, name: str = "", top: str = "", taken: str = "", disk: str = ""):
    if verb == "list":
        for name, recipe in RECIPES.items():
            print(name, recipe.count)
        return
    if verb == "prepare":
        os.mkdir(top)
    os.chdir(top)
    if verb == "prepare":
        RECIPES[name].prepare()
    elif verb == "check":
        RECIPES[name].check(int(taken))
    else:
        disk_fd = os.open(disk, os.O_RDONLY)
        steps = RECIPES[name].steps()
        assert len(list(itertools.islice(steps, int(taken)))) == int(taken)
        fcntl.ioctl(disk_fd, SHUTDOWN, NO_FLUSH)
        os._exit(0)


main(*sys.argv[1:])
