# SPDX-License-Identifier: BSD-3-Clause
"""Backups under a load that notes every version it writes: PHASE CAPSTAN REPOSITORY WORK.

    load    with the preload library: writes, replaces, moves and removes files, and moves
            directories, while backups run. Most are killed at drawn points, some prune.
    check   in another cluster: restores each run that is left.

Each restored file must be a version that existed during its run, unless the run names
it, and then an older one. A file that existed throughout the run must be there.
CAPSTAN_SEED repeats the draws.
"""
import calendar
import hashlib
import json
import os
import pathlib
import pickle
import random
import subprocess
import sys
import time

PHASE, CAPSTAN, REPOSITORY, WORK = sys.argv[1:]
TOP = "/capstan/load"
ROUNDS = 8 if os.environ.get("CAPSTAN_TEST_SHORT") == "1" else 30
BLOCK = 4096
MOVES = 2  # of one name during one backup; more may outrun its passes
# By file: when the change began, when it had ended, and the digest ("": removed)
History = dict[str, list[tuple[float, float, str]]]
os.environ.pop("LD_PRELOAD", None)


def digest(data: bytes) -> str:
    return hashlib.sha1(data).hexdigest()


class Load:
    def __init__(self, draw: random.Random) -> None:
        self.draw = draw
        self.history: History = {}
        self.data: dict[str, bytearray] = {}
        self.parent: dict[str, str] = {}  # names are unique
        self.moves: dict[str, int] = {}
        self.directories = [f"d{number}" for number in range(12)]
        os.mkdir(TOP)
        for number, name in enumerate(self.directories):
            self.parent[name] = draw.choice(["", *self.directories[:number]])
            os.mkdir(self.path(name))
        for size in [9 << 20, 5 << 20, 600000] + [draw.randrange(20000) for _ in range(150)]:
            self.create(size)
        self.large = list(self.data)[:3]

    def path(self, name: str) -> str:
        return f"{self.path(self.parent[name])}/{name}" if name else TOP

    def note(self, name: str, begun: float) -> None:
        state = digest(self.data[name]) if name in self.data else ""
        self.history.setdefault(name, []).append((begun, time.time(), state))

    def replace(self, name: str, size: int) -> None:
        self.data[name] = bytearray(self.draw.randbytes(size))
        pathlib.Path(self.path(name) + ".new").write_bytes(self.data[name])
        begun = time.time()
        os.rename(self.path(name) + ".new", self.path(name))
        self.note(name, begun)

    def create(self, size: int) -> None:
        name = f"f{len(self.history)}"
        self.parent[name] = self.draw.choice(self.directories)
        self.replace(name, size)

    def write(self, name: str, offset: int, keeps_time: bool = False) -> None:
        """One block, which a reader sees whole or not at all."""
        piece = self.draw.randbytes(BLOCK - offset % BLOCK)
        self.data[name][offset:offset + len(piece)] = piece
        fd, begun = os.open(self.path(name), os.O_WRONLY), time.time()
        before = os.fstat(fd)
        os.pwrite(fd, piece, offset)
        os.close(fd)
        self.note(name, begun)
        if keeps_time:
            os.utime(self.path(name), ns=(before.st_atime_ns, before.st_mtime_ns))

    def move(self, name: str) -> None:
        to, old = self.draw.choice(self.directories), self.path(name)
        if self.moves.get(name, 0) < MOVES and not f"{self.path(to)}/".startswith(f"{old}/"):
            self.moves[name] = self.moves.get(name, 0) + 1
            self.parent[name] = to
            os.rename(old, self.path(name))

    def step(self) -> None:
        name, kind = self.draw.choice(list(self.data)[3:]), self.draw.randrange(20)
        if kind < 4:
            self.write(name, 0, keeps_time=kind < 2)
        elif kind < 6:
            self.write(name, len(self.data[name]))
        elif kind < 9:
            self.replace(name, self.draw.randrange(20000))
        elif kind < 11:
            self.create(self.draw.randrange(20000))
        elif kind < 13:
            begun = time.time()
            os.unlink(self.path(name))
            del self.data[name]
            self.note(name, begun)
        elif kind < 16:
            self.move(name)
        elif kind < 17:
            self.move(self.draw.choice(self.directories))
        else:  # an old start with a new end has never existed
            name = self.draw.choice(self.large)
            self.write(name, 0)
            self.write(name, len(self.data[name]) // BLOCK * BLOCK - BLOCK)


def load() -> None:
    seed = int(os.environ.get("CAPSTAN_SEED", time.time_ns() % 10**9))
    print("seed", seed, flush=True)
    draw = random.Random(seed)
    work, ends, seconds = Load(draw), [], 1.5
    for number in range(ROUNDS):
        is_killed = number < ROUNDS - 1 and number % 3 != 2
        start = time.time()
        end = start + draw.uniform(0, seconds) if is_killed else start + 300
        work.moves.clear()
        backup = subprocess.Popen([CAPSTAN, "backup", "--rate=16M", f"-j{draw.choice([1, 3])}",
                                   *draw.choice([[], ["--keep=3"]]), REPOSITORY, "/load"],
                                  stderr=subprocess.PIPE, text=True)
        while backup.poll() is None and time.time() < end:
            work.step()
            time.sleep(draw.choice([0, 0, 0.05]))
        backup.kill()
        said = backup.communicate()[1]
        print(said, end="", flush=True)
        assert backup.returncode in (0, 3) or (is_killed and backup.returncode == -9) or (
            backup.returncode == 1 and "no version of it" in said and all(
                "kept " in line or "meanwhile" in line or "repository" in line
                for line in said.splitlines()))
        seconds = seconds if backup.returncode == -9 else time.time() - start
        ends.append(time.time())
    pathlib.Path(WORK, "history").write_bytes(pickle.dumps((work.history, ends)))


def capstan(*words: object) -> bytes:
    done = subprocess.run([CAPSTAN, *map(str, words)], stdout=subprocess.PIPE, timeout=300)
    assert done.returncode in (0, 3), words
    return done.stdout


def check_run(run: str, history: History, ends: list[float]) -> None:
    start = calendar.timegm(time.strptime(run[:15], "%Y%m%dT%H%M%S")) + float(run[15:25])
    end = min(one for one in ends if one > start)
    result = json.loads(capstan("backup", "--restore", "--json", "--manifest", run,
                                "--to", f"/{run}", REPOSITORY))
    named = {os.path.basename(problem["path"]) for problem in result["problems"]}
    capstan("get", "-r", run, WORK)
    found = [path for path in pathlib.Path(WORK, run).rglob("f*") if not path.suffix]
    for path in found:
        versions = history[path.name]
        gone = [later[1] for later in versions[1:]] + [end]
        assert digest(path.read_bytes()) in [
            state for (begun, _, state), until in zip(versions, gone)
            if begun < end and (until > start or path.name in named)], f"{path} has not existed"
    stayed = {name for name, versions in history.items()
              if versions[0][1] < start and (versions[-1][2] or versions[-1][0] > end)}
    lost = stayed - named - {path.name for path in found}
    assert not lost and len(named) < 10 and len(found) > 50, (run, lost, named)
    print(f"{run}: {len(found)} files, {len(named)} kept changing")


def check() -> None:
    history, ends = pickle.loads(pathlib.Path(WORK, "history").read_bytes())
    capstan("backup", "--verify", REPOSITORY)
    runs = [run["name"] for run in json.loads(capstan("backup", "--list", "--json", REPOSITORY))
            if run["state"] != "unfinished"]
    assert len(runs) >= 3, runs
    for run in runs:
        check_run(run, history, ends)


{"load": load, "check": check}[PHASE]()
