# SPDX-License-Identifier: BSD-3-Clause
"""sync_model.py CAPSTAN DIR SEED STEPS: random changes on both sides, and random commands.

Each version of a file has contents of its own. A version may leave a name only if

  - it has been under that name on both sides, so that the other side's is its successor,
  - an option has asked for it, or
  - the output has named the file.

A sync that succeeds leaves no difference that it has not named. No imported file goes back
to the repository, until --overwrite makes it an exported one. All files of the cluster can be
read in the end, but those whose only copy the repository's keeper has destroyed.
"""
import json
import os
import random
import subprocess
import sys
import time

NAMES = ["one", "two", "three", "d/four", "d/five", "d/latest", "d/e/six"]
Files = dict[str, bytes]


class Model:
    def __init__(self, capstan: str, work: str, seed: int) -> None:
        self.capstan, self.random = capstan, random.Random(seed)
        self.repo, self.archive = f"{work}/repo-{seed}", f"{work}/archive-{seed}"
        self.top = f"/model-{seed}"
        self.tree = f"{self.top}/work"
        self.contents: dict[int, bytes] = {}  # by inode
        self.inodes: dict[str, int] = {}  # by path below the top
        self.imported: set[int] = set()
        self.sent_back: set[int] = set()
        self.archived: set[int] = set()
        self.agreed: set[tuple[str, bytes]] = set()
        self.destroyed: set[bytes] = set()
        self.stamps: set[tuple[str, int, int]] = set()  # name, size and second, outside
        self.trees = [self.tree]
        self.versions, self.duration = 0, 0.05
        self.has_whole_seconds = seed % 2 == 0
        os.makedirs(f"{self.repo}/d/e")
        os.makedirs(self.archive)
        self.must("mkdir", "-p", f"{self.tree}/d/e")

    def run(self, *args: str, data: bytes = b"") -> "subprocess.CompletedProcess[bytes]":
        return subprocess.run([self.capstan, *args], input=data, capture_output=True,
                              timeout=300)

    def must(self, *args: str, data: bytes = b"") -> bytes:
        done = self.run(*args, data=data)
        assert done.returncode == 0, (args, done.stderr)
        return done.stdout

    def new_version(self) -> bytes:
        self.versions += 1
        return b"%05d" % self.versions * self.random.choice([1, 1, 1, 2, 100000])

    def outside(self) -> Files:
        paths = {name: f"{self.repo}/{name}" for name in NAMES}
        return {name: open(path, "rb").read() for name, path in paths.items()
                if os.path.exists(path)}

    def inside(self, tree: str) -> Files:
        return {name: self.contents[self.inodes[f"{tree}/{name}"]] for name in NAMES
                if f"{tree}/{name}" in self.inodes}

    def look(self, is_import: bool = False) -> None:
        """Learn the cluster's new files; those of an import without fetching them."""
        found = json.loads(self.must("find", self.top, "-type", "f", "--json"))
        self.inodes = {file["path"]: int(str(file["ino"]), 0) for file in found
                       if "/.capstan-" not in file["path"]}
        for path, ino in self.inodes.items():
            if ino not in self.contents and is_import:
                self.contents[ino] = self.outside()[path[len(self.tree) + 1:]]
                self.imported.add(ino)
            elif ino not in self.contents:
                self.contents[ino] = self.must("get", path, "-")
        for tree in self.trees:
            self.agreed |= self.inside(tree).items() & self.outside().items()
        self.stamps |= {self.stamp(name) for name in self.outside()}

    def stamp(self, name: str) -> tuple[str, int, int]:
        stat = os.stat(f"{self.repo}/{name}")
        return name, stat.st_size, stat.st_mtime_ns // 10**9

    def change_outside(self) -> None:
        name = self.random.choice(NAMES)
        path, old = f"{self.repo}/{name}", self.outside().get(name)
        if old is not None:
            self.destroyed.add(old)
        if old is not None and self.random.random() < 0.25:
            print("remove", path)
            return os.remove(path)
        print("write", path)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        version = self.new_version()
        with open(path, "wb") as file:
            file.write(version)
        stamp = self.stamp(name)
        # An import knows its source by size and time alone.
        if self.has_whole_seconds and not (stamp in self.stamps and self.imported):
            os.utime(path, (stamp[2], stamp[2]))

    def change_inside(self) -> None:
        path = f"{self.tree}/{self.random.choice(NAMES)}"
        way = self.random.choice(["put", "put", "rename", "rm"])
        print(way, path)
        self.must("mkdir", "-p", os.path.dirname(path))
        if way == "rm":
            self.must("rm", "-f", path)
        elif way == "put":
            self.must("put", "-", path, data=self.new_version())
        else:
            self.must("put", "-", f"{self.top}/new", data=self.new_version())
            self.must("mv", f"{self.top}/new", path)
        self.look()

    def command(self, args: list[str]) -> tuple[int, str]:
        """Run it, or kill it at some moment."""
        share = self.random.uniform(0.3, 1) if self.random.random() < 0.25 else None
        start = time.monotonic()
        child = subprocess.Popen([self.capstan, *args], stdout=subprocess.PIPE,
                                 stderr=subprocess.STDOUT, text=True)
        if share is not None:
            time.sleep(share * self.duration)
            child.kill()
        said = child.communicate(timeout=300)[0]
        if share is None:
            self.duration = time.monotonic() - start
        print(*args, "->", child.returncode, "\n" + said, end="")
        assert child.returncode in (0, 1, -9)
        return child.returncode, said

    def check_losses(self, before: Files, after: Files, source: Files, args: list[str],
                     said: str) -> None:
        is_asked = "--overwrite" in args or "--update" in args
        for name, new in after.items():
            assert new in (before.get(name), source.get(name)), f"{name} is no version"
        for name, old in before.items():
            if name not in after and name not in source:
                assert "--delete" in args and source, f"{name} was deleted"
            elif after.get(name) != old:
                assert (name, old) in self.agreed or is_asked or f"{name}: " in said, \
                    f"version {old[:5]!r} of {name} was lost"

    def sync(self) -> None:
        is_export = self.random.random() < 0.6
        tree = self.random.choice([self.tree] * 3 + self.trees) if is_export else self.tree
        sides = [self.repo, f"capstan:{tree}"]
        args = ["sync", *self.random.choice([[], [], [], ["--update"], ["--overwrite"]]),
                *self.random.choice([[], [], ["--delete"]]),
                *(reversed(sides) if is_export else sides)]
        inside, outside = self.inside(tree), self.outside()
        status, said = self.command(args)
        self.look()
        source, before = (inside, outside) if is_export else (outside, inside)
        after = self.outside() if is_export else self.inside(tree)
        assert source == (self.inside(tree) if is_export else self.outside())
        self.check_losses(before, after, source, args, said)
        assert status != 0 or "conflict" not in said
        for name, version in source.items():
            if status == 0 and "--update" not in args:
                assert after.get(name) == version or f"{name}: skipped" in said, name
            ino = self.inodes.get(f"{tree}/{name}")
            if is_export and ino in self.imported and after.get(name) != before.get(name):
                assert "--overwrite" in args or ino in self.sent_back, name
                self.sent_back.add(ino)

    def import_(self) -> None:
        args = ["import", "--no-mover", *self.random.choice([[], ["--delete"]]),
                self.repo, self.tree]
        before = self.inside(self.tree)
        _, said = self.command(args)
        self.look(is_import=True)
        self.check_losses(before, self.inside(self.tree), self.outside(), args, said)

    def clone(self) -> None:
        version = f"{self.top}/v{len(self.trees)}"
        status, _ = self.command(["clone", self.tree, version])
        self.look()
        if status == 0 or self.run("stat", version).returncode == 0:
            self.trees.append(version)
            assert self.inside(version) == self.inside(self.tree)

    def archive_(self) -> None:
        tree = self.random.choice(self.trees)
        if self.command(["tier", "archive", "--to", self.archive, tree])[0] == 0:
            self.archived |= {ino for path, ino in self.inodes.items()
                              if path.startswith(tree + "/")}

    def release(self) -> None:
        self.command(["tier", "release", self.random.choice(self.trees)])

    def check_readable(self) -> None:
        for ino, path in {ino: path for path, ino in self.inodes.items()}.items():
            done = self.run("get", path, "-")
            if done.returncode == 0:
                assert done.stdout == self.contents[ino], f"{path} has other bytes"
            else:
                assert ino in self.imported - self.archived, (path, done.stderr)
                assert self.contents[ino] in self.destroyed, (path, done.stderr)


def main() -> None:
    model = Model(sys.argv[1], sys.argv[2], int(sys.argv[3]))
    steps = {model.change_outside: 7, model.change_inside: 5, model.sync: 8,
             model.import_: 2, model.clone: 1, model.archive_: 1, model.release: 1}
    for place in model.repo, model.archive:
        model.must("mover", "--background", place)
    for _ in NAMES:
        model.change_outside()
    if not model.has_whole_seconds:
        model.import_()
    for _ in range(int(sys.argv[4])):
        model.random.choices(list(steps), list(steps.values()))[0]()
    model.check_readable()
    for place in model.repo, model.archive:
        model.must("mover", "--stop", place)


main()
