# SPDX-License-Identifier: BSD-3-Clause
"""Drawn users work on drawn trees with ACLs. Every result must be that of a local file system.

    acls.py [OPTION...] ORACLE KIND=ROOT...

The views of the cluster are of the kinds mount, cached (--close-to-open), preload and mpi.

Each tree is changed in rounds. Clients may use a directory's old rights for a second, so after a
change of a directory only the client that has made it works on that tree, until the round ends.
A cached mount keeps names for that second, so its change ends the round. All trees share the pause
between two rounds.
"""
import argparse
import collections
import os
import pickle
import random
import stat
import struct
import subprocess
import sys
import tempfile
import time
from typing import Any, NamedTuple, Optional

from acls_actor import ACL_NAMES

ACCESS, DEFAULT = ACL_NAMES
USER_OBJ, USER, GROUP_OBJ, GROUP, MASK, OTHER = 1, 2, 4, 8, 16, 32
TAGS = {USER_OBJ: "u", USER: "u", GROUP_OBJ: "g", GROUP: "g", MASK: "m", OTHER: "o"}
NO_ID = 0xffffffff
UIDS = [52000, 52001, 52002, 52003]
GIDS = [9000, 9001, 9002, 9003]
CACHED_SECONDS = 1.1
READS = ("open", "access", "listdir", "getxattr", "describe")

Answer = tuple[str, Any]
Call = tuple[Any, ...]  # the name of a method of acls_actor.Posix, and its arguments


class User(NamedTuple):
    uid: int
    gid: int
    groups: list[int]


class View(NamedTuple):
    kind: str
    root: str


ROOT = User(0, 0, [])


class Mismatch(Exception):
    pass


def show(value: Any) -> str:
    """Print ACLs as setfacl takes them, and numbers that may be modes in octal."""
    if isinstance(value, bytes) and len(value) % 8 == 4:
        return ",".join(f"{TAGS.get(tag, tag)}:{'' if who == NO_ID else who}:{rights:o}"
                        for tag, rights, who in struct.iter_unpack("<HHI", value[4:])) or "empty"
    if isinstance(value, dict):
        return " ".join(f"{name}={show(item)}" for name, item in value.items())
    if isinstance(value, tuple):
        return "(" + " ".join(show(item) for item in value) + ")"
    return f"0{value:o}" if isinstance(value, int) and 0 < value < 0o10000 else str(value)


class Actors:
    """A process for each user and library. One without a library serves all mounts."""

    def __init__(self, preload: str, homes: str) -> None:
        self.preload, self.homes = preload, homes
        self.running: dict[tuple[str, int], subprocess.Popen[bytes]] = {}
        with open(os.path.join(os.path.dirname(__file__), "acls_actor.py")) as file:
            self.program = file.read()

    def start(self, library: str, user: User) -> "subprocess.Popen[bytes]":
        home = tempfile.mkdtemp(dir=self.homes)
        os.chown(home, user.uid, user.gid)
        env = dict(os.environ, HOME=home, TMPDIR=home, OMPI_MCA_ess_singleton_isolated="1",
                   LD_PRELOAD=self.preload if library == "preload" else "")
        return subprocess.Popen([sys.executable, "-c", self.program, library], env=env, cwd="/",
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                user=user.uid, group=user.gid, extra_groups=user.groups)

    def ask(self, view: View, user: User, umask: int, call: Call) -> Answer:
        key = (view.kind if view.kind in ("preload", "mpi") else "posix", user.uid)
        if key not in self.running:
            self.running[key] = self.start(key[0], user)
        actor = self.running[key]
        assert actor.stdin is not None and actor.stdout is not None
        pickle.dump((call[0], view.root + "/", umask, call[1:]), actor.stdin)
        actor.stdin.flush()
        return pickle.load(actor.stdout)

    def stop(self) -> None:
        for actor in self.running.values():
            actor.communicate()


class Draw(random.Random):
    """Draws rights. Most bits are set, or few calls would get as far as their file."""

    def rights(self, often: float = 0.6) -> int:
        return sum(bit for bit in (1, 2, 4) if self.random() < often)

    def mode(self, is_directory: bool) -> int:
        often = 0.85 if is_directory else 0.6
        special = self.choice([0, 0, 0, stat.S_ISGID, stat.S_ISVTX]) if is_directory else 0
        return special | self.rights(0.9) << 6 | self.rights(often) << 3 | self.rights(often)

    def acl(self, is_directory: bool) -> bytes:
        often = 0.8 if is_directory else 0.55
        users = sorted(self.sample(UIDS, self.choice([0, 1, 1, 2])))
        groups = sorted(self.sample(GIDS, self.choice([0, 1, 2, 3])))
        if self.random() < 0.03:  # 128 entries, the limit
            users = list(range(100, 224 - len(users) - len(groups))) + users
        tags = [(USER_OBJ, NO_ID), *((USER, uid) for uid in users),
                (GROUP_OBJ, NO_ID), *((GROUP, gid) for gid in groups)]
        if users or groups or self.random() < 0.5:
            tags.append((MASK, NO_ID))
        entries = [(tag, self.rights(0.85 if tag in (USER_OBJ, MASK) else often), who)
                   for tag, who in tags + [(OTHER, NO_ID)]]
        if self.random() < 0.08:
            self.spoil(entries)
        return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)

    def spoil(self, entries: list[tuple[int, int, int]]) -> None:
        """Make a list that is mostly invalid, or the empty one, which removes an ACL."""
        at = self.randrange(len(entries))
        tag, rights, who = entries[at]
        way = self.randrange(5)
        if way == 0:
            entries.clear()
        elif way == 1:
            del entries[at]
        elif way == 2:
            entries.reverse()
        else:
            entries[at] = (tag, rights | 8, who) if way == 3 else (64, rights, who)

    def user(self, uid: int) -> User:
        groups = self.sample(GIDS, self.choice([1, 2, 2, 3]))
        return User(uid, groups[0], sorted(groups))


class Tree:
    """One directory, in the cluster and in the oracle, with the history of its calls."""

    def __init__(self, model: "Model", name: str) -> None:
        self.model, self.name, self.draw = model, name, Draw(name)
        self.history: list[str] = []
        self.only: Optional[tuple[View, Optional[User]]] = None  # has changed a directory

    def local(self, path: str) -> str:
        return os.path.join(self.model.oracle.root, path)

    def paths(self) -> tuple[list[str], list[str]]:
        """List the directories, and the other names."""
        directories, files = [], []
        for directory, _, names in sorted(os.walk(self.local(self.name))):
            directories.append(os.path.relpath(directory, self.model.oracle.root))
            files += [f"{directories[-1]}/{name}" for name in sorted(names)]
        return directories, files

    def compare(self, view: View, user: User, call: Call, umask: int = 0) -> bool:
        """Make a call on both sides. Return true if it has succeeded."""
        ask, counts = self.model.actors.ask, self.model.counts
        got = ask(view, user, umask, call)
        self.history.append(f"{view.kind} {view.root}: user {user.uid}, umask {umask:03o}: "
                            f"{show(call)} -> {show(got)}")
        counts[view.kind, "refused" if got[0] in ("EACCES", "EPERM") else
               "failed" if got[0] else "done"] += user != ROOT
        wanted = ask(self.model.oracle, user, umask, call)
        if view.kind == "mpi" and wanted[0] == "EPERM":
            wanted = ("EACCES", None)
        if got[0] == "EINVAL" and wanted[0] in ("EACCES", "EPERM") and call[0] == "setxattr":
            return False  # both errors apply
        if got != wanted:
            paths = call[1:3] if call[0] in ("rename", "link") else call[1:2]
            raise Mismatch(f"the local file system gives {show(wanted)}\n" + self.context(paths))
        return not got[0]

    def context(self, paths: tuple[str, ...]) -> str:
        shown = sorted({"/".join(path.split("/")[:depth + 1])
                        for path in paths for depth in range(path.count("/") + 1)})
        ask, oracle = self.model.actors.ask, self.model.oracle
        return "\n".join(f"  {path}: {show(ask(oracle, ROOT, 0, ('describe', path)))}"
                         for path in shown)

    def draw_create(self, directory: str, view: View) -> Call:
        draw = self.draw
        path = f"{directory}/f{draw.randrange(4)}"
        flags = draw.choice([os.O_WRONLY, os.O_RDWR]) | os.O_CREAT | draw.choice([0, os.O_EXCL])
        if view.kind == "mpi":
            return "open", path, flags, 0o666
        kind = draw.random()
        if kind < 0.25 and directory.count("/") < 2:
            return ("mkdir", f"{directory}/d{len(self.history)}",
                    draw.choice([0o777, 0o777, draw.mode(True)]))
        if kind > 0.92:
            return "mkfifo", f"{directory}/p{draw.randrange(2)}", draw.mode(False)
        return "open", path, flags, draw.choice([0o666, 0o777, draw.mode(False)])

    def draw_use(self, path: str, directories: list[str], view: View) -> Call:
        """Draw a call that the rights of this path decide."""
        draw, info = self.draw, os.stat(self.local(path))
        calls: list[Call] = []
        if stat.S_ISREG(info.st_mode):
            calls += [("open", path, flags) for flags in (os.O_RDONLY, os.O_WRONLY, os.O_RDWR)]
        if path not in directories:
            calls += [("unlink", path)]
        if view.kind == "mpi":
            return draw.choice(calls or [("open", f"{directories[-1]}/f0", os.O_RDONLY)])
        calls += [("access", path, draw.randrange(8)), ("access", path, draw.randrange(8)),
                  ("touch", path), ("getxattr", path, draw.choice([*ACL_NAMES, "user.note"]))]
        calls += [("setxattr", path, "user.note", b"x")]
        if path in directories:
            calls += [("listdir", path)] * 2
        else:
            to = f"{draw.choice(directories)}/{os.path.basename(path)}"
            # Linux lets anybody rename a file onto itself; the preload library wants the rights.
            if not (os.path.exists(self.local(to))
                    and os.path.samefile(self.local(to), self.local(path))):
                calls += [("rename", path, to)]
        # Which set-ID bits a truncation clears depends on the kernel.
        if stat.S_ISREG(info.st_mode) and not info.st_mode & stat.S_ISGID:
            calls += [("truncate", path), ("open", path, os.O_WRONLY | os.O_TRUNC)]
        return draw.choice(calls)

    def draw_change(self, path: str, directories: list[str], user: User) -> Call:
        """Draw a call that changes the rights of this path, or where they apply."""
        draw, is_directory = self.draw, path in directories
        special = draw.choice([0, 0, 0, stat.S_ISGID])
        calls: list[Call] = [("setxattr", path, ACCESS, draw.acl(is_directory))] * 6
        calls += [("setxattr", path, DEFAULT, draw.acl(True))] * (5 if is_directory else 1)
        calls += [("chmod", path, draw.mode(is_directory) | special)] * 3
        calls += [("removexattr", path, draw.choice(ACL_NAMES))] * 2
        if not os.stat(self.local(path)).st_mode & stat.S_ISGID:
            calls += [("chown", path, draw.choice(UIDS) if user == ROOT else -1, draw.choice(GIDS))]
        if is_directory and path != self.name:
            calls += [("rmdir", path), ("rename", path, f"{self.name}/d{len(self.history)}")]
        elif not is_directory and user == ROOT:  # for others, fs.protected_hardlinks decides
            calls += [("link", path, f"{draw.choice(directories)}/{os.path.basename(path)}")] * 4
        return draw.choice(calls)

    def step(self, may_change_directory: bool) -> None:
        draw, users = self.draw, self.model.users
        directories, files = self.paths()
        view, only_user = self.only or (draw.choice(self.model.views), None)
        user = only_user or draw.choice(users[:2] if view.kind == "mpi" else users)
        path, kind = draw.choice(directories + files * 2), draw.random()
        if kind < 0.25:
            call = self.draw_create(draw.choice(directories), view)
        elif kind < 0.7 or view.kind == "mpi" or not (files or may_change_directory):
            call = self.draw_use(path, directories, view)
        else:
            path = draw.choice(directories if may_change_directory else files)
            uid = os.stat(self.local(path)).st_uid
            owner = next((one for one in users if one.uid == uid), ROOT)
            user = only_user or draw.choice([owner] * 4 + [user] + [ROOT])
            call = self.draw_change(path, directories, user)
            if path in directories:
                self.only = (view, user if view.kind == "preload" else None)
        umask = draw.choice([0, 0o002, 0o022, 0o027, 0o077, draw.randrange(0o1000)])
        is_done = self.compare(view, user, call, umask)
        if call[0] not in READS or len(call) > 3:  # an open with a mode creates
            self.check(call[2] if is_done and call[0] in ("rename", "link") else call[1])

    def check(self, path: str) -> None:
        """Compare a path's owner, mode and ACLs through a view that must be current."""
        view, user = self.only or (self.draw.choice(self.model.current), None)
        self.compare(view, user or ROOT, ("describe", path))

    def begin(self) -> None:
        """Make the top directory. One in four has no ACL."""
        draw, view = self.draw, self.model.current[0]
        calls: list[Call] = [("mkdir", self.name, 0o777),
                             ("chown", self.name, draw.choice(UIDS), draw.choice(GIDS))]
        calls += [("setxattr", self.name, name, draw.acl(True))
                  for name in ACL_NAMES if draw.random() < 0.5]
        for call in calls:
            self.compare(view, ROOT, call)

    def round(self, steps: int) -> None:
        self.only = None
        for index in range(steps):
            self.step(index >= steps * 2 // 3)
            if self.only is not None and self.only[0].kind == "cached":
                return

    def end(self) -> None:
        """Compare every name, and what each user may do with it."""
        self.only = None
        for path in sum(self.paths(), []):
            self.check(path)
            for user in self.model.users:
                view = self.draw.choice([one for one in self.model.views if one.kind != "mpi"])
                self.compare(view, user, ("access", path, self.draw.randrange(1, 8)))


class Model:
    def __init__(self, options: argparse.Namespace) -> None:
        self.oracle = View("mount", options.oracle)
        self.views = [View(*text.split("=", 1)) for text in options.views]
        self.current = [view for view in self.views if view.kind != "mpi"]
        self.actors = Actors(options.preload, options.homes)
        self.users = [Draw(f"{options.seed} {uid}").user(uid) for uid in UIDS]
        self.counts: collections.Counter[tuple[str, str]] = collections.Counter()

    def add_accounts(self, directory: str) -> None:
        """Add the users to the files that the servers see as /etc/passwd and /etc/group."""
        with open(f"{directory}/passwd", "a") as file:
            for user in self.users:
                print(f"u{user.uid}:x:{user.uid}:{user.gid}::/:/bin/sh", file=file)
        with open(f"{directory}/group", "a") as file:
            for gid in GIDS:
                members = ",".join(f"u{user.uid}" for user in self.users if gid in user.groups)
                print(f"g{gid}:x:{gid}:{members}", file=file)

    def run(self, trees: list[Tree], rounds: int, steps: int) -> bool:
        """Return false at the first difference."""
        phases = [Tree.begin] + [lambda tree: tree.round(steps)] * rounds + [Tree.end]
        changed = dict.fromkeys(trees, 0.0)
        for phase in phases:
            for tree in trees:
                time.sleep(max(0.0, changed[tree] + CACHED_SECONDS - time.monotonic()))
                try:
                    phase(tree)
                except Mismatch as mismatch:
                    print(*tree.history[-40:], f"FAIL: tree {tree.name}: {mismatch}", sep="\n")
                    return False
                changed[tree] = time.monotonic() if phase != Tree.begin else 0.0
        return True

    def report(self) -> bool:
        """Print the counts. Return false if a view has never said yes, or never no."""
        kinds = sorted({view.kind for view in self.views})
        for kind in kinds:
            print(f"{kind}:", ", ".join(f"{self.counts[kind, result]} {result}"
                                        for result in ("done", "refused", "failed")))
        return all(self.counts[kind, "done"] and self.counts[kind, "refused"] for kind in kinds)


def main() -> int:
    parser = argparse.ArgumentParser()
    for name, default in ("seed", 1), ("trees", 20), ("rounds", 3), ("steps", 45):
        parser.add_argument(f"--{name}", type=int, default=default)
    parser.add_argument("--preload", default="")
    parser.add_argument("--accounts", help="a directory with the files passwd and group")
    parser.add_argument("--homes", required=True, help="a directory for those of the users")
    parser.add_argument("oracle")
    parser.add_argument("views", nargs="+")
    options = parser.parse_args()
    model = Model(options)
    print(f"seed {options.seed}:", *model.users, sep="\n  ", flush=True)
    if options.accounts:
        model.add_accounts(options.accounts)
    trees = [Tree(model, f"{options.seed}.{index}") for index in range(options.trees)]
    is_same = model.run(trees, options.rounds, options.steps)
    model.actors.stop()
    return 0 if is_same and model.report() else 1


if __name__ == "__main__":
    sys.exit(main())
