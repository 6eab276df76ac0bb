# SPDX-License-Identifier: BSD-3-Clause
"""Draws users, groups, modes and ACLs, and lets a user copy or replace the files in every way.

    rights_model.py CAPSTAN MOUNT LOCAL SEED ROUNDS

The kernel says, as each user, what they may do with the original and with the result. Nobody but
the caller may have gained a right. Where a way keeps rights, and has kept owner and group, nobody
may have lost one. A file that keeps no rights must not give more than cp(1) or open(2) would.
"""
from __future__ import annotations

import glob
import importlib.util
import os
import random
import shutil
import struct
import subprocess
import sys
import traceback
from functools import partial
from typing import Any, Callable

import numpy

from capstan.checkpoint import save_checkpoint
from capstan.export import export
from capstan.fsspec import FileSystem

CAPSTAN, MOUNT, LOCAL = sys.argv[1:4]
SEED, ROUNDS = map(int, sys.argv[4:6])
USERS, GROUPS = range(6001, 6007), range(6100, 6104)
DIRECTORIES = [".", "d", "d/e"]
FILES = ["a", "b", "c", "d/a", "d/b", "d/e/a"]
STATE = {"x": numpy.arange(3)}
rng = random.Random()
groups_of: dict[int, list[int]] = {}  # the primary group comes first


def as_user(uid: int, call: Callable[[], Any]) -> None:
    pid = os.fork()
    if pid == 0:
        try:
            os.setgroups(groups_of[uid])
            os.setgid(groups_of[uid][0])
            os.setuid(uid)
            call()
            os._exit(0)
        finally:
            traceback.print_exc()
            os._exit(1)
    assert os.waitpid(pid, 0)[1] == 0, "the call has failed"


def allowed(paths: dict[str, str]) -> set[tuple[str, int, int]]:
    """Names, users and masks of access(2). Descriptors lead past the directories above."""
    fds = {name: os.open(path, os.O_PATH) for name, path in paths.items()}
    found = set()
    for uid in USERS:
        os.setgroups(groups_of[uid])
        os.setresgid(groups_of[uid][0], 0, 0)
        os.setresuid(uid, 0, 0)
        found |= {(key, uid, mask) for key, fd in fds.items() for mask in (1, 2, 3, 4, 6)
                  if os.access(f"/proc/self/fd/{fd}", mask)}
    os.setresuid(0, 0, 0)
    os.setresgid(0, 0, 0)
    for fd in fds.values():
        os.close(fd)
    return found


def draw_acl(caller: int, needed: int, owner: int) -> bytes:
    users = {uid: rng.randrange(8) for uid in rng.sample(USERS, rng.randrange(3))}
    users[caller] = needed
    entries = [(1, owner, -1), *((2, users[uid], uid) for uid in sorted(users)),
               (4, rng.randrange(8), -1),
               *((8, rng.randrange(8), g) for g in sorted(rng.sample(GROUPS, rng.randrange(3)))),
               (16, rng.randrange(8) | needed, -1), (32, rng.choice([0, rng.randrange(8)]), -1)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def draw_rights(path: str, caller: int, needed: int) -> None:
    uid, gid = rng.choice([caller, rng.choice(USERS)]), rng.choice(GROUPS)
    mode = rng.choice([0o660, 0o640, 0o770, rng.randrange(0o1000)])
    mode |= needed << (6 if uid == caller else 3 if gid in groups_of[caller] else 0)
    os.chown(path, uid, gid)
    os.chmod(path, mode | (rng.choice([0, 0o2000]) if os.path.isdir(path) else 0))
    if rng.random() < 0.5:
        os.setxattr(path, "system.posix_acl_access", draw_acl(caller, needed, mode >> 6))
    if os.path.isdir(path) and rng.random() < 0.4:
        os.setxattr(path, "system.posix_acl_default", draw_acl(caller, 7, 7))


def name(path: str) -> str:
    return path.replace(MOUNT, "capstan:")


def capstan(*arguments: str) -> None:
    done = subprocess.run([CAPSTAN, *map(name, arguments)], capture_output=True, input=b"new")
    assert done.returncode == 0, done


def tree(top: str) -> dict[str, str]:
    return {key: f"{top}/{key}" for key in DIRECTORIES + FILES}


def ids(path: str) -> tuple[int, int]:
    return os.stat(path)[4:6]


class Case:
    """A tree `old` of random rights, a caller who may use it, and places for results."""

    count = 0

    def __init__(self, side: str, needed: int = 4, content: str = "text") -> None:
        Case.count += 1
        self.caller = rng.choice([*USERS, 0])
        self.inside, self.outside = f"{MOUNT}/{Case.count}", f"{LOCAL}/{Case.count}"
        self.old = f"{side}/{Case.count}/old"
        os.umask(0)
        for path in self.inside, self.outside, self.old + "/d/e":
            os.makedirs(path)
        for key in FILES:
            shutil.copyfile(f"{LOCAL}/{content}", f"{self.old}/{key}")
        for key, path in tree(self.old).items():
            draw_rights(path, self.caller, needed | (key in DIRECTORIES))
        self.before = allowed(tree(self.old))
        self.ids = {key: ids(path) for key, path in tree(self.old).items()}
        os.umask(rng.choice([0, 0o002, 0o022, 0o027, 0o077]))

    def run(self, *arguments: str) -> None:
        as_user(self.caller, partial(capstan, *arguments))

    def check(self, paths: dict[str, str], is_exact: bool = True) -> None:
        for key, uid, mask in sorted(allowed(paths) ^ self.before):
            if uid != self.caller and key in paths:
                assert (key, uid, mask) in self.before, f"user {uid} gains {mask} on {paths[key]}"
                assert not is_exact or ids(paths[key]) != self.ids[key], \
                    f"user {uid} loses {mask} on {paths[key]}"
        for key, path in paths.items():
            if is_exact and self.ids[key][1] in groups_of[self.caller]:
                assert ids(path)[1] == self.ids[key][1], f"{path} has lost its group"


def copy(source: str, dest: str, *command: str) -> None:
    case = Case(source)
    new = f"{dest}/{Case.count}/new"
    if command[0] == "clone":
        capstan("seal", "-r", case.old)
    case.run(*command, case.old, new)
    case.check(tree(new), command[0] not in ("sync", "import"))
    for key in DIRECTORIES:
        if case.ids[key][1] in groups_of[case.caller]:
            assert os.stat(f"{case.old}/{key}").st_mode & ~os.stat(f"{new}/{key}").st_mode \
                & 0o2000 == 0, f"{new}/{key} is not set-group-ID"


def plain_copy(source: str, dest: str, *command: str) -> None:
    case = Case(source)
    new, model = f"{dest}/{Case.count}/new", case.outside + "/model"
    as_user(case.caller, partial(subprocess.check_call, ["cp", "-r", case.old, model]))
    case.before = allowed(tree(model))
    case.run(*command, case.old, new)
    case.check(tree(new), False)


def restore() -> None:
    case = Case(MOUNT)
    case.run("backup", case.outside + "/backup", case.old)
    case.run("backup", "--restore", "--to", case.inside + "/new", case.outside + "/backup")
    case.check(tree(f"{case.inside}/new/{Case.count}/old"))


def undelete() -> None:
    case = Case(MOUNT, 6)
    for key in FILES:
        os.unlink(f"{case.old}/{key}")
    case.run("undelete", "--to", case.inside + "/new", case.old)
    case.check(tree(case.inside + "/new/old"), False)


def archive() -> None:
    """Only owners may archive, so root does it."""
    case = Case(MOUNT)
    case.caller = 0
    case.run("tier", "archive", "--no-mover", "--to", case.outside, case.old)
    case.check({key: glob.glob(f"{case.outside}/*/{Case.count}/old/{key}.*")[0] for key in FILES},
               False)
    subprocess.check_call(["chmod", "-R", "a+rX", case.outside])
    case.caller = rng.choice(USERS)
    case.run("import", "--no-mover", case.outside, case.inside + "/new")
    case.check(tree(f"{case.inside}/new/{Case.count}/old"), False)


def replace(side: str, is_sealed: bool, write: Callable[[str], Any], content: str = "text") -> None:
    case = Case(side, 6, content)
    if is_sealed:
        capstan("seal", "-r", case.old)
    as_user(case.caller, lambda: [write(f"{case.old}/{key}") for key in FILES])
    case.check(tree(case.old))


def create(write: Callable[[str], Any]) -> None:
    case = Case(MOUNT, 6)
    new, model = ({key: f"{case.old}/{key}/{last}" for key in DIRECTORIES} for last in "nm")
    as_user(case.caller, lambda: [(write(new[key]), open(model[key], "x").close()) for key in new])
    case.before = allowed(model)
    case.check(new, False)


def dataset(make: Callable[[str], Any]) -> None:
    case = Case(MOUNT, 6)
    new = case.old + "/new"
    as_user(case.caller, lambda: (make(name(new)), open(new + "/model", "x").close()))
    made = {key: f"{new}/{key}" for key in os.listdir(new)}
    case.before = allowed(dict.fromkeys(made, new + "/model"))
    case.check(made, False)


def convert(path: str) -> None:
    importlib.import_module("capstan.convert").write([{"a": 1}], path)


def transaction(path: str) -> None:
    fs = FileSystem()
    with fs.transaction, fs.open(path.replace(MOUNT, ""), "wb") as file:
        file.write(b"new")


def index(path: str) -> None:
    shutil.copyfile(f"{LOCAL}/text", path + ".jsonl")
    directory, last = os.path.split(path)
    capstan("index", "--output", last, directory, last + ".jsonl")


def list_ways() -> dict[str, Callable[[], None]]:
    sides = {"in": (LOCAL, MOUNT), "out": (MOUNT, LOCAL), "within": (MOUNT, MOUNT)}
    ways: dict[str, Callable[[], None]] = {
        "restore": restore, "undelete": undelete, "archive": archive}
    for text in ["cp -a in", "cp -rp out", "cp -a within", "sync in", "sync out",
                 "import --no-mover in", "clone within", "put -r in", "get -r out"]:
        *command, way = text.split()
        ways[text] = partial(plain_copy if "-r" in command else copy, *sides[way], *command)
    writers: dict[str, Callable[[str], Any]] = {
        "put": partial(capstan, "put", f"{LOCAL}/text"),
        "index": index,
        "transaction": transaction,
        "export": lambda path: export(f"{LOCAL}/checkpoint", name(path), "safetensors"),
        "export on a mount": lambda path: export(f"{LOCAL}/checkpoint", path, "safetensors"),
        "save": lambda path: save_checkpoint(name(path), STATE),
        "save on a mount": lambda path: save_checkpoint(path, STATE)}
    for text, write in writers.items():
        content = "checkpoint" if text.startswith("save") else "text"
        ways[text] = partial(replace, MOUNT, False, write, content)
        ways[text + ", sealed"] = partial(replace, MOUNT, True, write, content)
        ways[text + ", new"] = partial(create, write)
    ways["unseal"] = partial(replace, MOUNT, True, partial(capstan, "unseal"))
    ways["get"] = partial(replace, LOCAL, False, partial(capstan, "get", f"{MOUNT}/rows/a.jsonl"))
    ways["export, local"] = partial(replace, LOCAL, False, writers["export"])
    ways["pack"] = partial(dataset, partial(capstan, "pack", f"{LOCAL}/rows"))
    if importlib.util.find_spec("pyarrow"):
        ways["convert"] = partial(dataset, convert)
    else:
        print("left out: capstan.convert, without pyarrow", flush=True)
    return ways


def main() -> None:
    os.umask(0o022)
    os.chdir(LOCAL)
    os.mkdir(f"{MOUNT}/rows")
    for path in f"{LOCAL}/text", f"{MOUNT}/rows/a.jsonl":
        with open(path, "w") as file:
            file.write('{"a": 1}\n')
    shutil.copytree(f"{MOUNT}/rows", f"{LOCAL}/rows")
    save_checkpoint(f"{LOCAL}/checkpoint", STATE)
    failures = 0
    for seed in range(SEED, SEED + ROUNDS):
        print("seed", seed, flush=True)
        for text, way in list_ways().items():
            if os.getenv("WAY", "") not in text:
                continue
            rng.seed(f"{seed} {text}")
            groups_of.update({uid: rng.sample(GROUPS, rng.randint(1, 3)) for uid in [0, *USERS]})
            try:
                way()
            except AssertionError as error:
                print(f"FAIL: seed {seed}, {text}: {error}", flush=True)
                failures += 1
    sys.exit(failures > 0)


main()
