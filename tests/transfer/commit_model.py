# SPDX-License-Identifier: BSD-3-Clause
"""commit_model.py CAPSTAN ROOT FIRST COUNT: what the next job sees, for each of these seeds.

A seed is a chain of jobs with one repository. Each job stages in, and runs commit_program.py beside
an export. The model steps through the export (commit_gate.c), and lets the program run between any
two steps. At a drawn step the node dies: its processes are killed, the cluster's tree is lost, and
so are the bytes that it has written to the repository and not flushed. Other jobs meet a quota,
or their program is killed, within a save or after it. Attempts without progress follow such a kill,
and between jobs a person changes the repository. These must hold:

  - The next job sees one moment of the program's history, with the person's changes.
  - That moment is not older than the last commit that was reported or waited for, and a log
    withholds no save. Half a save comes with a warning that names its files.
  - A new directory of the repository appears whole, and the plain tree of each commit is a moment.
  - No clean commit is destroyed before three newer ones stand, and without --delete no removed
    file ever is (commit_history.py).

The working directory has the mounts mnt1 and mnt2, gate.so, and `agent` for other nodes.
"""
from __future__ import annotations

import json
import os
import random
import shutil
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Callable

from commit_gate import FIRST_NODE, HERE, LOG, PATIENCE_SEC, Death, Gate
from commit_history import RECORDS, History, Person, plain_tree
from commit_program import RANKS, Mpi, Posix, Program, Python, Tree, read_tree

CAPSTAN, ROOT = sys.argv[1], Path(sys.argv[2])
REPORT = HERE / "report"
QUOTAS = [("write",), ("create", "mkdir", "symlink")]  # the calls that need bytes, and inodes
totals: Counter[str] = Counter()


def difference(seen: Tree, wanted: Tree) -> list[str]:
    return [f"{name}: {seen.get(name)}, not {wanted.get(name)}"
            for name in sorted({*seen, *wanted}) if seen.get(name) != wanted.get(name)]


def below(tree: Tree, top: str) -> Tree:
    return {name: what for name, what in tree.items() if f"{name}/".startswith(f"{top}/")}


class Chain:
    """The jobs of one seed."""

    def __init__(self, seed: int) -> None:
        self.rng = rng = random.Random(seed)
        self.tops = [HERE / mount / f"run{seed}" for mount in ("mnt1", "mnt2")]
        self.inside = f"capstan:/run{seed}"
        self.directory = None if seed % 3 == 0 else HERE / "repository"
        self.repository = str(self.directory or f"s3://bucket/{seed}")
        has_nodes = seed % 4 == 0
        self.hosts = ["--hosts", "one,two", "--agent", str(HERE / "agent")] * has_nodes
        kinds = [[Posix], [Python], [Mpi], [Posix], [Posix, Python, Mpi]][seed % 5]
        self.ways = [kind(top) for top in self.tops[:1 + has_nodes] for kind in kinds]
        self.largest = rng.choice([1_300_000, 140_000] if has_nodes else [250_000, 250_000, 9000])
        self.history: list[Tree] = [{}]
        self.past: list[Tree] = []  # of the job before, whose export may be finished only now
        self.calls = ["start"]
        self.floor = 0  # the next job sees this moment or a later one
        self.kept = History(HERE / "repository")
        self.seen: Tree = {}  # by the last job
        self.has_commits = False
        self.gate: Gate
        self.fuse = 0  # the steps until the node dies

    def run(self) -> None:
        LOG.write_text("")
        try:
            self.stage_in()
            for _ in range(3):
                Job(self).run()
                self.stage_in()
                for _ in range(self.rng.choice([0, 4]) if self.kept.halves else 0):
                    Job(self).requeue()
                    self.stage_in()
                self.let_person_act()
            self.go_back()
        except Exception:
            print(*(f"{moment}: {call}" for moment, call in enumerate(self.calls)), sep="\n")
            print(LOG.read_text(errors="replace"), flush=True)
            raise
        shutil.rmtree(self.tops[0])
        shutil.rmtree(HERE / "repository", ignore_errors=True)

    def live(self, steps: int, work: Callable[[], None]) -> bool:
        """Work until the node dies at that step. True if the work ends first."""
        self.gate, self.fuse = Gate(self.rng), steps
        try:
            work()
            return True
        except Death:
            totals["deaths"] += 1
            return False
        finally:
            self.gate.close()
            totals["steps"] += len(self.gate.steps)
            with LOG.open("a") as log:
                print("its last steps:", *self.gate.steps[-30:], file=log)
            for record in ROOT.glob("sync-watch.*"):
                record.unlink()
            if not self.directory:
                self.await_idle_bucket()

    def burn(self, node: str, call: str) -> None:
        if self.directory and "".join(self.gate.steps[-1:]).startswith(("unlink", "link", "ren")):
            self.observe(self.history + self.past)
        self.fuse -= 1
        if self.fuse == 0:
            raise Death

    def serve(self, is_done: Callable[[], object], before: Callable[[str, str], None],
              between: Callable[[], bool] = lambda: False) -> None:
        """`between` runs beside the export, and returns True while it has more to do."""
        deadline = time.monotonic() + PATIENCE_SEC
        while not is_done():
            assert time.monotonic() < deadline, "the export gets nowhere"
            self.gate.step(0 if between() else 0.003, before)

    def command(self, *words: str) -> None:
        process = self.gate.start(CAPSTAN, *words)
        self.serve(lambda: process.poll() is not None, self.burn)
        assert process.returncode == 0, f"capstan {words[0]} ends with {process.returncode}"

    def await_idle_bucket(self) -> None:
        """The server has two threads, and one for each connection."""
        deadline = time.monotonic() + PATIENCE_SEC
        while len(os.listdir(f"/proc/{os.environ['S3_PID']}/task")) > 2:
            assert time.monotonic() < deadline, "a connection to S3 outlives its node"
            time.sleep(0.002)

    def let_person_act(self) -> None:
        if not self.directory or not self.directory.exists() or self.rng.random() < 0.5:
            return
        person = Person(self.rng, self.kept, self.seen)
        self.calls = [f"a person: {person.act()}" for _ in range(self.rng.randint(1, 3))]
        self.history, self.floor = [person.tree], 0
        self.has_commits = False  # as in `capstan run`, a watcher starts before the next program
        totals["people"] += 1
        self.stage_in()

    def go_back(self) -> None:
        """The oldest commit that must be kept stages in."""
        for commit in self.kept.checkpoints()[:1]:
            if commit.number > self.kept.edited_at and \
                    (self.kept.top / RECORDS / f"{commit.number:010}").exists():
                shutil.rmtree(self.tops[0])
                self.live(-1, lambda: self.command("sync", "--commit", str(commit.number),
                                                   self.repository, self.inside))
                wrong = difference(read_tree(self.tops[0]), commit.tree)
                assert not wrong, f"going back to commit {commit.number} gives {wrong}"
                totals["returns"] += 1

    def observe(self, moments: list[Tree]) -> None:
        if commit := self.kept.observe():
            assert commit.tree in moments, f"the plain tree of commit {commit.number} is no " \
                f"moment: {min((difference(commit.tree, tree) for tree in moments), key=len)}"
            totals["doubtful"] += not commit.is_clean

    def stage_in(self) -> None:
        def work() -> None:
            if self.tops[0].exists():
                shutil.rmtree(self.tops[0])
            self.command("sync", "--if-exists", self.repository, self.inside)

        said = LOG.stat().st_size
        if not self.live(self.rng.choice([-1, -1, self.rng.randint(1, 8)]), work):
            self.live(-1, work)
        self.tops[0].mkdir(exist_ok=True)
        self.seen = seen = read_tree(self.tops[0])
        differences = [difference(seen, tree) for tree in self.history]
        nearest = min(reversed(range(len(differences))), key=lambda at: len(differences[at]))
        assert not differences[nearest], \
            f"the next job sees no moment; the nearest is {nearest}, but {differences[nearest]}"
        assert nearest >= self.floor, f"the next job sees moment {nearest}, before {self.floor}"
        assert b"damaged" not in LOG.read_bytes()[said:], "a death has damaged a commit"
        for name, what in self.kept.halves.items():
            assert seen.get(name) != what or name.encode() in LOG.read_bytes()[said:], \
                f"no warning names half of {name}"
        if self.directory:
            self.observe(self.history)
            self.kept.check()
        totals["states"] += nearest > 0


class Job:
    """A program and its export."""

    def __init__(self, chain: Chain) -> None:
        self.chain, self.rng = chain, chain.rng
        self.program = Program(self.rng, chain.ways, HERE / "shadow", chain.largest)
        chain.past = chain.history
        chain.history, chain.calls, chain.floor = self.program.history, self.program.calls, 0
        self.is_deleting = self.rng.random() < 0.5
        chain.kept.is_deleting = self.is_deleting
        self.quota_in = -1  # the steps until a quota is full
        self.options = [*chain.hosts, *["--delete"] * self.is_deleting]
        self.watcher = 0
        self.spare_calls = 0  # that the program may make during this export
        self.last_call = ""
        self.shown = self.shown_directories()
        self.reports = 0
        self.unreported_at = 0  # a moment before the next line of the report was written
        self.reported: int | None = None
        self.floors = [0, 0]  # moments before the cuts of the next two commits

    def run(self) -> None:
        steps = self.rng.randint(1, self.rng.choice([30, 100, 200] if self.chain.directory
                                                    else [10, 30, 60]))
        works = [self.watch] * 4 + [self.sync] * self.chain.has_commits + [self.kill] * 2
        work = self.rng.choice(works)
        self.chain.kept.halves = {}
        if work == self.watch and self.chain.directory and self.rng.random() < 0.3:
            self.quota_in = self.rng.randint(1, steps)
        self.attempt(steps * 3 if work == self.kill or self.quota_in > 0 else steps, work)

    def requeue(self) -> None:
        """An attempt that cannot load the checkpoint writes only its log."""
        def work() -> None:
            REPORT.write_text("")
            self.program.play(self.program.note("train.log"))
            self.chain.command("sync", *self.options, self.chain.inside, self.chain.repository)
            self.check_end()

        totals["requeues"] += 1
        self.attempt(-1, work)

    def attempt(self, steps: int, work: Callable[[], None]) -> None:
        try:
            self.chain.live(steps, work)
        finally:
            self.program.close()
        self.read_report()

    def sync(self) -> None:
        """A plain sync to a repository that has commits makes one."""
        REPORT.write_text("")
        self.program.run(self.rng.randint(5, 40))
        self.program.come_to_rest()
        self.chain.command("sync", *self.options, self.chain.inside, self.chain.repository)
        self.check_end()

    def start_watcher(self) -> None:
        chain = self.chain
        REPORT.write_text("")
        chain.command("sync", "--watch", "--interval", "20", "--report", str(REPORT),
                      *self.options, chain.inside, chain.repository)
        self.watcher = int(LOG.read_text().rsplit("capstan: process ", 1)[1].split()[0])
        chain.gate.know(self.watcher, FIRST_NODE)

    def watch(self) -> None:
        self.start_watcher()
        for _ in range(self.rng.randint(2, 6)):
            self.program.run(self.rng.randint(1, 20))
            self.spare_calls = self.rng.choice([0, 10, 40])
            self.rng.choice([self.commit, self.commit, self.rest])()
        self.program.run(self.rng.randint(0, 10))
        self.program.come_to_rest()
        if self.end_watcher():
            self.check_end()

    def kill(self) -> None:
        """The program is killed, within a save or with only its log open."""
        program = self.program
        self.start_watcher()
        program.play(program.ranks())
        self.commit()
        if self.rng.random() < 0.4:
            totals["kills after saves"] += 1
            program.play(program.killed_after_save())
            self.end_watcher()
            self.check_end()
            assert "train.log" not in LOG.read_text().rsplit("$ ", 1)[1], "a log is warned of"
            return
        totals["kills within saves"] += 1
        program.play(program.ranks(dead=self.rng.randint(1, 2)))
        self.chain.kept.halves = {name: program.tree[name] for name in RANKS
                                  if (program.shadow.top / name).read_bytes().endswith(b"\n")}
        program.play(program.note("status"))
        for _ in range(self.rng.choice([0, 10])):
            self.rest()
        self.end_watcher()

    def end_watcher(self) -> bool:
        """True unless the last export fails at a quota."""
        chain, self.spare_calls = self.chain, 0
        for record in ROOT.glob("sync-watch.??????"):  # as `capstan down` asks for the last export
            os.truncate(record, record.stat().st_size + 1)
        chain.serve(lambda: chain.gate.has_ended(self.watcher), self.before_step)
        is_complete = json.loads(REPORT.read_text().splitlines()[-1])["complete"]
        assert is_complete or chain.gate.refused, "the last export fails"
        return bool(is_complete)

    def commit(self) -> None:
        """Wait for a commit, while the program goes on."""
        moment = self.program.now
        with LOG.open("a") as log:
            print(f"$ capstan commit --wait, at moment {moment}", file=log, flush=True)
            process = subprocess.Popen([CAPSTAN, "commit", "--wait", self.chain.inside],
                                       stdout=log, stderr=log)
        try:
            self.export(lambda: process.poll() is not None)
            assert process.returncode == 0 or self.chain.gate.refused, "capstan commit fails"
        finally:
            process.kill()
            if process.wait() == 0:
                totals["waits"] += 1
                self.chain.floor = max(self.chain.floor, moment)

    def rest(self) -> None:
        """Let the watcher choose its moment. It may see nothing to do."""
        reports, end = self.reports, time.monotonic() + 0.1
        self.export(lambda: self.reports > reports or time.monotonic() > end)

    def export(self, is_done: Callable[[], bool]) -> None:
        is_racing = self.rng.random() < 0.5

        def between() -> bool:
            assert not self.chain.gate.has_ended(self.watcher), "the watcher has ended"
            self.read_report()
            return is_racing and self.go_on(self.rng.randint(1, 5))

        self.chain.serve(is_done, self.before_step, between)

    def go_on(self, count: int) -> bool:
        count = min(count, self.spare_calls)
        self.spare_calls -= count
        self.program.run(count)
        return self.spare_calls > 0

    def before_step(self, node: str, call: str) -> None:
        if self.last_call.startswith(("mkdir", "rename")):
            self.check_directories()
        self.last_call = call
        self.chain.burn(node, call)
        self.quota_in -= 1
        if self.quota_in == 0:
            totals["quotas"] += 1
            self.chain.gate.refused = self.rng.choice(QUOTAS)
        if node != FIRST_NODE and self.rng.random() < 0.05:
            totals["deaths of helpers"] += 1
            self.chain.gate.kill(node)
        if self.rng.random() < 0.2:
            self.go_on(self.rng.randint(1, 8))

    def read_report(self) -> None:
        """At most one cut waits for the export, so the one after it follows this report."""
        lines = REPORT.read_text().split("\n")[:-1]
        for line in map(json.loads, lines[self.reports:]):
            if line.get("commit") != self.reported:
                totals["commits"] += 1
                self.chain.has_commits = line.get("commit") is not None
                self.chain.floor = max(self.chain.floor, self.floors[0])
                self.reported, self.floors = line["commit"], [self.floors[1], self.unreported_at]
        self.reports, self.unreported_at = len(lines), self.program.now

    def shown_directories(self) -> set[str]:
        found, top = set(), self.chain.directory
        for parent, names, _ in os.walk(top) if top else []:
            names[:] = [name for name in names if not name.startswith(".capstan")
                        and not os.path.islink(f"{parent}/{name}")]
            found |= {os.path.relpath(f"{parent}/{name}", top) for name in names}
        return found

    def plain_files(self, name: str = "") -> Tree:
        assert self.chain.directory
        tree = read_tree(self.chain.directory / name, prefix=name and name + "/")
        return {name: what for name, what in tree.items() if ".capstan" not in name}

    def check_directories(self) -> None:
        before, self.shown = self.shown, self.shown_directories()
        for name in self.shown - before:
            seen = {name: "directory", **self.plain_files(name)}
            assert any(below(tree, name) == seen
                       for tree in self.program.history + self.chain.past), \
                f"the repository shows half of {name}: {seen}"

    def check_end(self) -> None:
        totals["ends"] += 1
        self.chain.floor = self.program.now
        if self.chain.directory:
            seen, wanted = plain_tree(self.chain.directory), self.program.history[-1]
            assert seen == wanted, f"the repository has {difference(seen, wanted)}"


def main() -> None:
    first, count = map(int, sys.argv[3:])
    for seed in range(first, first + count):
        try:
            Chain(seed).run()
        except Exception as error:
            raise AssertionError(f"CAPSTAN_SEED={seed} COMMIT_SEEDS=1: {error}") from error
    print(f"ok: seeds {first} to {first + count - 1}:", dict(sorted(totals.items())))


main()
