# SPDX-License-Identifier: BSD-3-Clause
"""For commit_model.py: what a directory repository must keep, and a person who works in it.

The model notes the plain tree whenever a commit is finished. Of a manifest it uses only the
number, the kind, and which stored files it lists.
"""
from __future__ import annotations

import os
import random
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

from commit_program import FOREIGN, Tree, describe, read_tree

RECORDS = ".capstan-commits"
CLEAN = {"rest", "asked", "last", "found"}
KEPT = 3


def head(path: Path) -> list[str]:
    with path.open() as file:
        return file.readline().split()


def plain_tree(top: Path) -> Tree:
    return {name: what for name, what in read_tree(top).items() if ".capstan" not in name}


def files_of(tree: Tree) -> list[str]:
    return sorted(name for name, what in tree.items() if what[0].isdigit())


class Commit(NamedTuple):
    number: int
    is_clean: bool
    stored: set[tuple[str, str]]  # names, with the identities of their files
    tree: Tree
    files: dict[str, bytes]


class History:
    def __init__(self, top: Path) -> None:
        self.top = top
        self.commits: list[Commit] = []
        self.removed: dict[str, bytes] = {}  # without --delete
        self.halves: Tree = {}  # files whose writers were killed in overwriting them
        self.is_deleting = False
        self.edited_at = 0  # the last commit before a person's changes

    def observe(self) -> Commit | None:
        """Note the last commit, if it is new and finished."""
        newest = max((self.top / RECORDS).glob("0" * 4 + "?" * 6), default=None)
        if newest is None or (self.commits and int(newest.name) == self.commits[-1].number):
            return None
        _, _, number, _, writer, _, kind, *_ = head(newest)
        for intent in newest.parent.glob("*.intent"):
            if head(intent)[4] == writer and int(head(intent)[2]) < int(number):
                return None
        tree = plain_tree(self.top)
        lines = [line.split() for line in newest.read_text().splitlines() if line[0] == "+"]
        commit = Commit(int(number), kind in CLEAN, {(line[11], line[8]) for line in lines}, tree,
                        {name: (self.top / name).read_bytes() for name in files_of(tree)})
        halves = [name for name, what in self.halves.items() if tree.get(name) == what]
        assert not (halves and commit.is_clean), f"commit {number} is clean, with half of {halves}"
        if self.commits:
            last = self.commits[-1]
            self.removed.update({f"{name} of commit {last.number}": data
                                 for name, data in last.files.items()
                                 if name not in tree and not self.is_deleting})
            if last.stored == commit.stored and (commit.is_clean or not last.is_clean):
                self.commits.pop()  # appends make no new checkpoint
        self.commits.append(commit)
        return commit

    def checkpoints(self) -> list[Commit]:
        return [commit for commit in self.commits if commit.is_clean][-KEPT:]

    def check(self) -> None:
        stored = {path: path.read_bytes() for parent, _, names in os.walk(self.top)
                  for name in names if not (path := Path(parent, name)).is_symlink()}
        for commit in self.checkpoints():
            for name, data in commit.files.items():
                assert any(have.startswith(data) for have in stored.values()), \
                    f"{name} of the clean commit {commit.number} is destroyed"
        for name, data in self.removed.items():  # kept files go with their commits
            assert any(have.startswith(data) for path, have in stored.items()
                       if path.parent.name != "kept"), f"{name} does not stay"

    def forget(self, name: str) -> None:
        """A person destroys a file, which older commits may share."""
        data = (self.top / name).read_bytes()
        for commit in self.commits:
            if name in commit.files and data.startswith(commit.files[name]):
                del commit.files[name]


class Person:
    """Changes a repository between two jobs, and `tree` likewise."""

    def __init__(self, rng: random.Random, history: History, tree: Tree) -> None:
        self.rng, self.history, self.top, self.tree = rng, history, history.top, dict(tree)

    def act(self) -> str:
        """Return what was done."""
        name = self.rng.choice(files_of(self.tree) or [""])
        action = self.rng.choice([self.add, self.copy_all, self.put_back] +
                                 [self.edit, self.remove, self.touch, self.copy] * bool(name))
        action(name)
        self.history.halves = {}
        self.history.edited_at = self.history.commits[-1].number if self.history.commits else 0
        return f"{action.__name__} {name}"

    def write(self, name: str, data: bytes) -> None:
        (self.top / name).write_bytes(data)
        self.tree[name] = describe(data)

    def add(self, _: str) -> None:
        self.write(f"{FOREIGN}{self.rng.getrandbits(32)}", self.rng.randbytes(10))

    def edit(self, name: str) -> None:
        self.history.forget(name)
        size = int(self.tree[name].split()[0])
        self.write(name, self.rng.randbytes(self.rng.choice([size, size + 9]) if size > 8 else 0))

    def remove(self, name: str) -> None:
        self.history.forget(name)
        (self.top / name).unlink()
        del self.tree[name]

    def touch(self, name: str) -> None:
        (self.top / name).touch()

    def copy(self, name: str) -> None:
        self.write(f"copy-{self.rng.getrandbits(32)}", (self.top / name).read_bytes())

    def put_back(self, _: str) -> None:
        """Restore a removed file from a copy, with its old time."""
        for path in sorted((self.top / RECORDS).glob("removed/*/*"), reverse=True):
            if path.name not in self.tree and path.is_file() and not path.is_symlink():
                shutil.copy2(path, self.top)
                self.tree[path.name] = describe(path.read_bytes())
                return

    def copy_all(self, _: str) -> None:
        original = self.top.rename(self.top.with_name("original"))
        subprocess.run(["cp", self.rng.choice(["-r", "-a"]), original, self.top], check=True)
        shutil.rmtree(original)
