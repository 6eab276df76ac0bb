# SPDX-License-Identifier: BSD-3-Clause
"""Compares capstan cp, put, get and mv with GNU's cp and mv.

    copy_model.py CAPSTAN MOUNT WORK FIRST COUNT

Each seed draws a world of two trees, and one command with its operands, options
and user. The world is built twice. For GNU both trees are on a local disk. For
Capstan `far` is in the cluster, and operands reach it by `capstan:` or through
the mount. The exit status and all that the trees then hold must be equal, except
where capstan(1) lists a difference. DIFFERENCES has those, in the manual's words. A
command that needs one is counted, and a run fails if too few commands need none.
"""

import collections
import copy
import dataclasses
import os
import random
import re
import shlex
import stat
import subprocess
import sys
import zlib
from pathlib import Path
from typing import Any, Callable, Iterator

MIB = 1 << 20
LONG_AGO = 1_000_000_000 * 10**9  # drawn times begin here; none is a year later
YEAR = 365 * 86400 * 10**9
NAMES = "abcd"
DEPTH_MAX = 40  # only a runaway copy is deeper
Picture = dict[str, dict[str, Any]]

# The functions that excuse a difference from GNU, and the words of capstan(1) that state it.
# Mend the command rather than add to this list: users must learn each of its lines.
DIFFERENCES = {
    "is_listed_difference": [
        "a symbolic link replaces none of the names of the file that it leads to",
        "An operand that is a directory is copied through a symbolic link to a directory",
        "That is an error also with",
        "count as one operand that is named twice",
        "a FIFO, socket or device replaces one of its own type, and nothing else",
    ],
    "is_undefined": ["their order is undefined"],
    "allow_successors": ["An existing file is replaced by a rename"],
    "allow_exact_modes": [
        "gives exactly the source's mode",
        "It keeps the group of a symbolic link",
        "It keeps the attributes of a read-only file also over an existing one",
    ],
    "allow_narrowing": ["the new group and others get only the rights that both had"],
    "allow_set_gid": ["a directory's set-group-ID bit, also without the owner"],
    "allow_dangling": ["Neither is a dangling symbolic link that it leaves alone"],
    "allow_no_start": ["Nothing is copied of a directory that contains its destination"],
}
EXACT_MIN = 0.55  # the part of the seeds that must need none of them
EXACT_MIN_SEEDS = 400  # fewer say too little about that part
excused: collections.Counter[str] = collections.Counter()


@dataclasses.dataclass
class Entry:
    path: str
    kind: str  # directory, file, symlink, link or fifo
    target: str
    mode: int
    owner: tuple[int, int]
    xattrs: dict[str, bytes]
    size: int
    pieces: list[tuple[int, bytes]]


@dataclasses.dataclass
class Command:
    name: str
    options: str
    sources: list[str]
    destination: str
    is_mounted: tuple[bool, bool]  # the sources; the destination
    jobs: int
    user: tuple[int, list[int]]
    umask: int

    def has(self, letters: str) -> bool:
        return any(letter in self.gnu_options() for letter in letters)

    def gnu_options(self) -> str:
        return self.options + ("L" if self.name in ("put", "get") else "")


def draw_bytes(rng: random.Random) -> tuple[int, list[tuple[int, bytes]]]:
    """A size, and the pieces that are written. The rest are holes."""
    kind = rng.randrange(24)
    if kind > 3:
        data = rng.randbytes(rng.choice([0, 1, 50, 50, 5000]))
    elif kind > 1:
        data = rng.choice([rng.randbytes(600_000), bytes(300_000), bytes(MIB)])
    else:
        size = rng.choice([400_000, MIB, 4 * MIB, 9 * MIB + 1])
        places = [0, size - 5000, rng.randrange(size - 5000)]
        chosen = rng.sample(places, rng.randrange(4))
        return size, [(at, rng.randbytes(5000)) for at in chosen]
    return len(data), [(0, data)]


def draw_tree(rng: random.Random, top: str, users: list[int]) -> list[Entry]:
    def draw_owner() -> tuple[int, int]:
        if users == [os.geteuid()]:
            return os.geteuid(), os.getegid()
        usual = rng.random() < 0.8
        return (users[0], users[0]) if usual else (rng.choice(users), rng.choice(users))

    tree = [Entry(top, "directory", "", 0o777, draw_owner(), {}, 0, [])]
    for _ in range(rng.randrange(6, 18)):
        parent = rng.choice([e.path for e in tree if e.kind == "directory"])
        path, other = f"{parent}/{rng.choice(NAMES)}", rng.choice(tree)
        kinds = ["directory", "file", "symlink", "link", "fifo"]
        kind = rng.choices(kinds, [6, 7, 2, 4, 0.4])[0]
        files = [e.path for e in tree if e.kind == "file"]
        if any(e.path == path for e in tree) or (kind == "link" and not files):
            continue
        target = rng.choice(files) if kind == "link" else ""
        if kind == "symlink":
            target = os.path.relpath(other.path, parent)
            target = "nowhere" if rng.random() < 0.15 else target
        if kind == "directory":
            mode = rng.choice([0o755] * 4 + [0o777, 0o700, 0o555, 0o1777, 0o2775])
        else:
            mode = rng.choice([0o644] * 4 + [0o666, 0o600, 0o444, 0o6755, 0o2755])
        mode &= 0o777 if kind == "fifo" else 0o7777
        xattrs = {}
        if kind in ("directory", "file") and rng.random() < 0.3:
            xattrs["user." + rng.choice(NAMES)] = rng.randbytes(rng.randrange(9))
        size, pieces = draw_bytes(rng) if kind == "file" else (0, [])
        tree.append(Entry(path, kind, target, mode, draw_owner(), xattrs, size, pieces))
    return tree


def build(root: str, world: list[Entry]) -> None:
    for entry in world:
        path = f"{root}/{entry.path}"
        if entry.kind == "directory":
            os.makedirs(path, exist_ok=True)
        elif entry.kind == "symlink":
            os.symlink(entry.target, path)
        elif entry.kind == "link":
            os.link(f"{root}/{entry.target}", path)
        elif entry.kind == "fifo":
            os.mkfifo(path)
        else:
            with open(path, "wb") as file:
                for offset, data in entry.pieces:
                    os.pwrite(file.fileno(), data, offset)
                file.truncate(entry.size)
        for name, value in entry.xattrs.items():
            os.setxattr(path, name, value)
    for number, entry in reversed(list(enumerate(world))):
        path = f"{root}/{entry.path}" + ("/" if entry.kind == "directory" else "")
        if entry.kind != "link":
            os.lchown(path, *entry.owner)
            time = LONG_AGO + number * 10_000_000_123
            os.utime(path, ns=(time, time), follow_symlinks=False)
        if entry.kind not in ("link", "symlink"):
            os.chmod(path, entry.mode)


def respell(rng: random.Random, path: str, world: list[Entry]) -> str:
    """Mostly the same path, else another way to write it or to get there."""
    how = rng.randrange(24)
    others = [e.path for e in world if e.kind == "link" and e.target == path]
    for entry in world:
        behind = os.path.normpath(f"{os.path.dirname(entry.path)}/{entry.target}")
        if entry.kind == "symlink" and f"{path}/".startswith(f"{behind}/"):
            others.append(entry.path + path[len(behind):])
    if how > 17 and others:
        return rng.choice(others)
    is_file = any(e.path == path and e.kind in ("file", "link") for e in world)
    return path + {4: "/", 5: "" if is_file else "/."}.get(how, "")


def draw_command(rng: random.Random, world: list[Entry], users: list[int]) -> Command:
    name = rng.choice(["cp"] * 5 + ["put", "get", "mv", "mv"])
    sides = {"put": ["near far", "far far"], "get": ["far near", "far far"]}
    sides |= {"cp": sides["put"] + sides["get"], "mv": ["far far"]}
    here, there = rng.choice(sides[name]).split()
    paths = [e.path for e in world if e.path.startswith(here + "/")] or [here + "/a"]
    sources = [rng.choice(paths + ([] if name == "mv" else [here] * 2))]
    while rng.random() < 0.3:
        namesakes = [p for p in paths if p[-1] == sources[0][-1] and p != sources[0]]
        sources.append(rng.choice(namesakes * 8 + paths))
    others = [e for e in world if e.path.startswith(there)]
    directory = rng.choice([e.path for e in others if e.kind == "directory"])
    places = [directory] * (3 if len(sources) == 1 else 20)
    places += [rng.choice(others).path, f"{directory}/new", f"{directory}/new"]
    if here == there and rng.random() < 0.7:
        first = sources[0]
        places += [first, os.path.dirname(first) or first, f"{first}/new"]
    options = {
        "cp": rng.choice(["", "p"] + ["r", "rp", "a", "a"] * 3)
        + rng.choice(["", "", "", "", "", "n", "L"]),
        "mv": rng.choice(["", "", "", "n"]),
    }.get(name, rng.choice(["", "r", "r", "r", "r"]))
    is_mounted = {"put": (True, False), "get": (False, True)}.get(name, (False, False))
    if name == "cp" and here == there:
        is_mounted = rng.choice([(False, False), (True, False), (False, True)])
    uid = rng.choice(users[:1] * 2 + users + users[-1:] * 2)
    return Command(
        name,
        options,
        [respell(rng, source, world) for source in sources],
        respell(rng, rng.choice(places), world),
        is_mounted,
        rng.choice([1, 4]),
        (uid, rng.sample(users, rng.randrange(2)) if len(users) > 1 else []),
        rng.choice([0o022, 0o022, 0o077, 0o002]),
    )


def pairs_of(source: str, to: str, command: Command) -> Iterator[tuple[str, str]]:
    """Each name that cp reads, with the one that it writes."""
    yield source, to
    is_entered = command.has("L") or not os.path.islink(source)
    if command.has("ra") and is_entered and os.path.isdir(source):
        above = os.path.realpath(os.path.dirname(source.rstrip("/."))) + "/"
        if not (os.path.islink(source) and above.startswith(os.path.realpath(source))):
            for name in os.listdir(source) if source.count("/") < 12 else []:
                yield from pairs_of(f"{source}/{name}", f"{to}/{name}", command)


def identity(path: str) -> object:
    return os.stat(path).st_ino if os.path.exists(path) else os.path.realpath(path)


def destination_of(source: str, command: Command) -> str:
    to = command.destination
    return f"{to}/{os.path.basename(source.rstrip('/'))}" if os.path.isdir(to) else to


def all_pairs(command: Command) -> list[tuple[str, str]]:
    tops = [(source, destination_of(source, command)) for source in command.sources]
    return [pair for source, to in tops for pair in pairs_of(source, to, command)]


def is_fifo(path: str) -> bool:
    return os.path.exists(path) and stat.S_ISFIFO(os.stat(path).st_mode)


def is_listed_difference(command: Command) -> bool:
    """True for the cases of capstan(1) in which the commands end quite otherwise."""
    names = collections.defaultdict(set)
    for source in filter(os.path.lexists, command.sources):
        to = destination_of(source, command)
        if command.name == "mv":  # a link replaces no name of its file
            if os.path.islink(source) and os.path.isfile(to):
                if identity(source) == identity(to) and os.lstat(to).st_nlink > 1:
                    return True
        elif os.path.islink(to) and os.path.isdir(to) and os.path.isdir(source):
            return True  # an operand is copied through a link to a directory
        elif command.has("n") and os.path.isdir(to) and identity(source) == identity(to):
            return True  # a directory onto itself fails with -n too
        else:  # one file is named twice, by different names
            names[identity(source), to].add(source)
    return any(len(paths) > 1 for paths in names.values()) or (
        command.has("L")  # a FIFO replaces a FIFO, and nothing else
        and any(
            is_fifo(source) and (is_fifo(to) or command.has("a") and os.path.exists(to))
            for source, to in all_pairs(command)
        )
    )


def is_undefined(command: Command) -> bool:
    """True if cp would wait at a FIFO, or its result depends on the order of names:
    if it reads a file that it writes, or writes a file by two names."""
    pairs = all_pairs(command) if command.name != "mv" else []
    written = collections.defaultdict(set)
    for source, to in pairs:
        is_read = os.path.isfile(source) or not command.has("ra")
        if is_read and (is_fifo(source) or is_fifo(to)):
            return True
        if os.path.islink(to) and os.path.isdir(to) and not os.path.isdir(source):
            if identity(to) == identity(command.destination):
                return True  # it may replace the link by which it gets there
        if identity(source) != identity(to) and not os.path.isdir(source):
            written[identity(to)].add(os.path.normpath(to))
    entered = [identity(source) for source, _ in pairs if os.path.isdir(source)]
    if len(command.sources) > 1 and len(set(entered)) < len(entered):
        return True  # GNU's cp takes a directory that it meets again for a hard link
    return any(len(paths) > 1 for paths in written.values()) or any(
        os.path.exists(source) and identity(source) in written for source, _ in pairs
    )


def runs_away(command: Command) -> bool:
    """True if -L copies a directory into itself, which GNU's cp may not notice."""
    return (command.has("L") and command.has("ra")) and any(
        os.path.isdir(source)
        and (os.path.isdir(to) or not os.path.lexists(to))
        and f"{os.path.realpath(to)}/".startswith(f"{os.path.realpath(source)}/")
        for source, to in all_pairs(command)
    )


def enters_itself(command: Command) -> bool:
    """True if a directory is copied below itself. GNU's cp may fail before it notices."""
    source = command.sources[0]
    to = os.path.realpath(destination_of(source, command))
    return (
        command.name != "mv" and command.has("ra") and len(command.sources) == 1
        and os.path.isdir(source) and not os.path.islink(source)
        and to.startswith(f"{os.path.realpath(source)}/")
    )


def picture(root: str) -> Picture:
    found: Picture = {}
    first_names: dict[tuple[int, int], str] = {}

    def look(path: str) -> None:
        full = f"{root}/{path}" + ("" if "/" in path else "/")
        st = os.lstat(full)
        found[path] = own = {
            "type": stat.filemode(st.st_mode)[0],
            "mode": oct(stat.S_IMODE(st.st_mode)),
            "owner": (st.st_uid, st.st_gid),
            "mtime": st.st_mtime_ns if st.st_mtime_ns < LONG_AGO + YEAR else "new",
            "is": first_names.setdefault((st.st_dev, st.st_ino), path),
        }
        if stat.S_ISLNK(st.st_mode):
            own["text"] = os.readlink(full)
        elif not stat.S_ISFIFO(st.st_mode):
            names = [name for name in os.listxattr(full) if name.startswith("user.")]
            own["xattrs"] = {name: os.getxattr(full, name) for name in names}
        if stat.S_ISREG(st.st_mode):
            with open(full, "rb") as file:
                own["bytes"] = st.st_size, zlib.crc32(file.read())
            own["sparse"] = st.st_size >= MIB and st.st_blocks * 1024 < st.st_size
        if stat.S_ISDIR(st.st_mode) and path.count("/") < DEPTH_MAX:
            for name in sorted(os.listdir(full)):
                look(f"{path}/{name}")

    look("near")
    look("far")
    return found


def run(words: list[str], cwd: str, command: Command) -> tuple[int, str]:
    uid, groups = command.user
    is_other = uid != os.geteuid()
    done = subprocess.run(
        words,
        cwd=cwd,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env={**os.environ, "LC_ALL": "C"},
        umask=command.umask,
        user=uid if is_other else None,
        group=uid if is_other else None,
        extra_groups=groups if is_other else None,
        check=False,
        timeout=300,  # a copy into itself never ends
    )
    return done.returncode, f"$ {shlex.join(words)}\n{done.stdout}"


def excuses(rule: Callable[..., bool], *arguments: Any) -> bool:
    """Ask a function of DIFFERENCES, and count if it says yes."""
    assert rule.__name__ in DIFFERENCES
    does = rule(*arguments)
    excused[rule.__name__] += does
    return does


def amend(rule: Callable[..., None], wanted: Picture, got: Picture, *more: Any) -> None:
    """Let a function of DIFFERENCES change what is wanted, and count if it does."""
    assert rule.__name__ in DIFFERENCES
    as_gnu = copy.deepcopy(wanted)
    rule(wanted, got, *more)
    excused[rule.__name__] += wanted != as_gnu


def allow_dangling(command: Command, said: str) -> bool:
    errors = re.findall("^cp: (?!warning)(.*)", said, re.M)
    return command.has("n") and bool(errors) and all("through dangling sym" in e for e in errors)


def allow_no_start(command: Command, said: str) -> bool:
    """GNU notices a copy into itself on the way, and leaves a part."""
    return command.name != "mv" and bool(re.search("into itself|hard link .* to directory", said))


def run_gnu(root: str, command: Command) -> tuple[int, str]:
    """With -n, mv fails if it skips an operand, and cp does not. The releases of
    coreutils disagree about that."""
    tool = "mv" if command.name == "mv" else "cp"
    options = ["-" + letter for letter in command.gnu_options()]
    options += ["-fv"] if options + [tool] == ["mv"] else ["-v"]
    if "-n" in options and subprocess.getstatusoutput("cp --update=none --help")[0] == 0:
        options[options.index("-n")] = "--update=none"
    status, said = run([tool, *options, *command.sources, command.destination], root, command)
    if tool == "mv" and said.count("\nrenamed ") < len(command.sources):
        status = 1
    return 0 if excuses(allow_dangling, command, said) else status, said


def run_own(capstan: str, root: str, top: str, command: Command) -> tuple[int, str]:
    def spell(path: str, is_mounted: bool) -> str:
        if path[0] == "f" and not is_mounted:
            return f"capstan:{top}/{path}"
        return f"{os.readlink(root + '/far')}{path[3:]}" if path[0] == "f" else path

    words = [capstan, command.name, *("-" + letter for letter in command.options)]
    words += [] if command.name == "mv" else ["-j", str(command.jobs)]
    words += [spell(source, command.is_mounted[0]) for source in command.sources]
    return run([*words, spell(command.destination, command.is_mounted[1])], root, command)


def differences(wanted: Picture, got: Picture) -> list[str]:
    lines = []
    for path in sorted(wanted.keys() | got.keys()):
        one, two = wanted.get(path), got.get(path)
        if one is None or two is None:
            lines.append(f"{path}: {'missing' if one else 'too many'}")
            continue
        lines += [
            f"{path}: {key} is {two.get(key)}, not {one[key]}"
            for key in one
            if one[key] != two.get(key)
        ]
    return lines


def allow_successors(wanted: Picture, got: Picture, before: Picture, has_several: bool) -> None:
    """A file is replaced by a rename. That changes its directory's time, also
    one that an earlier of several operands has set. And it
    loses set-ID bits, which it keeps if user 0 writes into it."""
    for path, new in got.items():
        old, gnu = before.get(path), wanted.get(path)
        if old is None or gnu is None:
            continue
        if new["type"] == "d" and new["mtime"] == "new":
            if gnu["mtime"] == old["mtime"] or has_several:
                gnu["mtime"] = "new"
        if new["type"] == "-" and new["mtime"] == "new" and gnu["mode"] == old["mode"]:
            if new["mode"] == oct(int(old["mode"], 8) & 0o777):
                gnu["mode"] = new["mode"]


def allow_exact_modes(wanted: Picture, got: Picture, before: Picture) -> None:
    """GNU's -p may set a mode by an access list, which leaves a file the set-ID
    and sticky bits that it had or has inherited. It keeps a link's group only with
    its owner. And -a may narrow an existing file's mode before it sets the extended
    attributes, which then fails silently."""
    for path, gnu in wanted.items():
        if gnu["type"] == "-" and path in before and not int(gnu["mode"], 8) & 0o200:
            if gnu["xattrs"].items() <= got.get(path, {}).get("xattrs", {}).items():
                gnu["xattrs"] = got.get(path, {}).get("xattrs")
        if gnu["type"] == "l" and path in got:
            gnu["owner"] = gnu["owner"][0], got[path]["owner"][1]
        had = int(before[path]["mode"], 8) if path in before else 0
        extra = had & 0o7000 | (0o2000 if gnu["type"] == "d" else 0)
        if path in got and got[path]["mode"] == oct(int(gnu["mode"], 8) & ~extra):
            if int(got[path]["mode"], 8) <= 0o777:
                gnu["mode"] = got[path]["mode"]


def source_groups(command: Command) -> dict[str, set[int]]:
    """For each name that -p may write, the groups of its sources."""
    groups = collections.defaultdict(set)
    for source, to in all_pairs(command) if command.has("pa") else []:
        if os.path.exists(source):
            groups[os.path.relpath(os.path.realpath(to))].add(os.stat(source).st_gid)
    return groups


def allow_narrowing(wanted: Picture, got: Picture, groups: dict[str, set[int]]) -> None:
    """If a copy lacks its source's group, group and others get what both had."""
    moved = {
        gnu["is"] for path, gnu in wanted.items() if groups.get(path, set()) - {gnu["owner"][1]}
    }
    for path, gnu in wanted.items():
        mode = int(gnu["mode"], 8)
        narrow = mode & ~0o077 | (mode >> 3 & mode & 7) * 0o011
        if gnu["is"] in moved and path in got and (int(got[path]["mode"], 8) ^ narrow) & 0o077 == 0:
            gnu["mode"] = oct(narrow)


def set_gid_owners(command: Command) -> dict[str, tuple[int, int]]:
    """For each name that -p may give a set-group-ID directory, that one's owner and group."""
    return {
        os.path.relpath(os.path.realpath(to)): (os.stat(source).st_uid, os.stat(source).st_gid)
        for source, to in (all_pairs(command) if command.has("pa") else [])
        if os.path.isdir(source) and os.stat(source).st_mode & 0o2000
    }


def allow_set_gid(wanted: Picture, got: Picture, owners: dict[str, tuple[int, int]]) -> None:
    """A directory keeps that bit with its group. GNU's needs its owner too."""
    for path in owners.keys() & wanted.keys() & got.keys():
        gnu, (uid, gid) = wanted[path], owners[path]
        if gnu["type"] == "d" and gnu["owner"][0] != uid and gnu["owner"][1] == gid:
            if int(got[path]["mode"], 8) == int(gnu["mode"], 8) | 0o2000:
                gnu["mode"] = got[path]["mode"]


def judge(command: Command, gnu: str, before: Picture, wanted: Picture, got: Picture) -> list[str]:
    if not excuses(allow_no_start, command, gnu):
        amend(allow_successors, wanted, got, before, len(command.sources) > 1)
        if command.has("pa"):
            amend(allow_exact_modes, wanted, got, before)
        return differences(wanted, got)
    if len(command.sources) == 1 and not command.has("L"):
        return differences(before, got)
    return [f"{path}: nested" for path in got if path.count("/") == DEPTH_MAX][:1]


def remove(root: str) -> None:
    if os.geteuid() != 0:
        subprocess.run(["chmod", "-R", "u+rwX", root], check=True)
    subprocess.run(["rm", "-rf", root], check=True)


def try_seed(seed: int, capstan: str, mount: str, work: str, users: list[int]) -> str:
    """Returns what has happened, for the summary; "WRONG" for a difference."""
    rng = random.Random(seed)
    world = draw_tree(rng, "near", users) + draw_tree(rng, "far", users)
    gnu_root, own_root = f"{work}/gnu", f"{work}/own"
    build(gnu_root, world)
    os.chdir(gnu_root)
    command = draw_command(rng, world, users)
    while excuses(is_listed_difference, command) or excuses(is_undefined, command):
        command = draw_command(rng, world, users)
    is_runaway, groups, owners = runs_away(command), source_groups(command), set_gid_owners(command)
    is_nested = enters_itself(command)
    os.chdir(work)
    os.makedirs(f"{mount}/{seed}/far")
    os.mkdir(own_root)
    os.symlink(f"{mount}/{seed}/far", f"{own_root}/far")
    build(own_root, world)
    before = picture(gnu_root)
    wanted, gnu = (1, "(into itself)\n") if is_runaway else run_gnu(gnu_root, command)
    gnu += "(into itself)\n" if is_nested and wanted != 0 else ""
    status, own = run_own(capstan, own_root, f"/{seed}", command)
    gnu_after, own_after = picture(gnu_root), picture(own_root)
    if "so it gives fewer rights" in own:
        amend(allow_narrowing, gnu_after, own_after, groups)
    amend(allow_set_gid, gnu_after, own_after, owners)
    wrong = judge(command, gnu, before, gnu_after, own_after)
    wrong += [f"the status is {status}, not {wanted}"] if status != wanted else []
    if wrong:
        print(f"seed {seed}: user {command.user}, umask {command.umask:03o}")
        for e in world:
            print(f"  {e.path} {e.kind} {e.target} {e.mode:o} {e.owner} {e.size}")
        print(gnu + own + "\n".join(wrong) + "\n", flush=True)
    for root in (gnu_root, own_root, f"{mount}/{seed}"):
        remove(root)
    return "WRONG" if wrong else f"{command.name} {'refused' if status else 'done'}"


def check_manual() -> None:
    page = (Path(__file__).parents[2] / "doc/man/capstan.1").read_text()
    text = " ".join(page.replace("\\-", "-").split())
    for words in sum(DIFFERENCES.values(), []):
        assert words in text, f"capstan(1) does not say: {words}"
    assert {name for name in globals() if name.startswith("allow_")} <= DIFFERENCES.keys()


def main() -> int:
    check_manual()
    capstan, mount, work = sys.argv[1:4]
    first, count = map(int, sys.argv[4:6])
    users = [int(uid) for uid in os.environ["USERS"].split()]
    os.umask(0o022)
    print(f"seeds {first} to {first + count - 1}, users {users}", flush=True)
    outcomes: collections.Counter[str] = collections.Counter()
    exact = 0
    for seed in range(first, first + count):
        earlier = sum(excused.values())
        outcomes[try_seed(seed, capstan, mount, work, users)] += 1
        exact += sum(excused.values()) == earlier
        if "WRONG" in outcomes:
            break
    print(dict(sorted(outcomes.items())))
    print(f"{exact} of {count} seeds have needed no difference; the others:", dict(+excused))
    return int("WRONG" in outcomes or (count >= EXACT_MIN_SEEDS and exact < EXACT_MIN * count))


if __name__ == "__main__":
    sys.exit(main())
