# SPDX-License-Identifier: BSD-3-Clause
"""commit_model.py CAPSTAN ROOT FIRST COUNT: what the next job sees, for each of these seeds.

A seed is a chain of jobs with one repository. Each job stages in, and runs commit_program.py beside
an export. The model steps through the export (commit_gate.c), and lets the program run between any
two steps. At a drawn step the node dies: its processes are killed, the cluster's tree is lost, and
so are the bytes that it has written to the repository and not flushed. These must hold:

  - The next job sees one moment of the program's history, and the files that people have added.
  - That moment is not older than the last commit that was reported or waited for.
  - A new directory of the repository appears whole.
  - After a job that ends well, the repository's plain files are the program's last tree.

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
from commit_program import FOREIGN, Mpi, Posix, Program, Python, Tree, describe, read_tree

CAPSTAN, ROOT = sys.argv[1], Path(sys.argv[2])
REPORT = HERE / "report"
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
        self.calls = ["start"]
        self.floor = 0  # the next job sees this moment or a later one
        self.added: Tree = {}
        self.has_commits = False
        self.gate: Gate
        self.fuse = 0  # the steps until the node dies

    def run(self) -> None:
        LOG.write_text("")
        try:
            for _ in range(3):
                self.stage_in()
                Job(self).run()
                self.add_file()
            self.stage_in()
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

    def add_file(self) -> None:
        if self.directory and self.directory.exists() and self.rng.random() < 0.2:
            name, data = f"{FOREIGN}{len(self.added)}", self.rng.randbytes(10)
            (self.directory / name).write_bytes(data)
            self.added[name] = describe(data)

    def stage_in(self) -> None:
        def work() -> None:
            if self.tops[0].exists():
                shutil.rmtree(self.tops[0])
            self.command("sync", "--if-exists", self.repository, self.inside)

        said = LOG.stat().st_size
        if not self.live(self.rng.choice([-1, -1, self.rng.randint(1, 8)]), work):
            self.live(-1, work)
        self.tops[0].mkdir(exist_ok=True)
        seen = read_tree(self.tops[0])
        differences = [difference(seen, {**tree, **self.added}) for tree in self.history]
        nearest = min(reversed(range(len(differences))), key=lambda at: len(differences[at]))
        assert not differences[nearest], \
            f"the next job sees no moment; the nearest is {nearest}, but {differences[nearest]}"
        assert nearest >= self.floor, f"the next job sees moment {nearest}, before {self.floor}"
        assert b"damaged" not in LOG.read_bytes()[said:], "a death has damaged a commit"
        totals["states"] += nearest > 0


class Job:
    """A program and its export."""

    def __init__(self, chain: Chain) -> None:
        self.chain, self.rng = chain, chain.rng
        self.program = Program(self.rng, chain.ways, HERE / "shadow", chain.largest)
        self.past = chain.history  # its export may be finished only now
        chain.history, chain.calls, chain.floor = self.program.history, self.program.calls, 0
        self.is_deleting = self.rng.random() < 0.5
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
        is_plain = self.rng.random() < 0.2 and self.chain.has_commits
        try:
            if self.chain.live(steps, self.sync if is_plain else self.watch):
                self.check_end()
        finally:
            self.program.close()
        self.read_report()

    def sync(self) -> None:
        """A plain sync to a repository that has commits makes one."""
        REPORT.write_text("")
        self.program.run(self.rng.randint(5, 40))
        self.program.come_to_rest()
        self.chain.command("sync", *self.options, self.chain.inside, self.chain.repository)

    def watch(self) -> None:
        chain = self.chain
        REPORT.write_text("")
        chain.command("sync", "--watch", "--interval", "20", "--report", str(REPORT),
                      *self.options, chain.inside, chain.repository)
        self.watcher = int(LOG.read_text().rsplit("capstan: process ", 1)[1].split()[0])
        chain.gate.know(self.watcher, FIRST_NODE)
        for _ in range(self.rng.randint(2, 6)):
            self.program.run(self.rng.randint(1, 20))
            self.spare_calls = self.rng.choice([0, 10, 40])
            self.rng.choice([self.commit, self.commit, self.rest])()
        self.program.run(self.rng.randint(0, 10))
        self.program.come_to_rest()
        self.spare_calls = 0
        for record in ROOT.glob("sync-watch.??????"):  # as `capstan down` asks for the last export
            os.truncate(record, record.stat().st_size + 1)
        chain.serve(lambda: chain.gate.has_ended(self.watcher), self.before_step)
        assert json.loads(REPORT.read_text().splitlines()[-1])["complete"], "the last export fails"

    def commit(self) -> None:
        """Wait for a commit, while the program goes on."""
        moment = self.program.now
        with LOG.open("a") as log:
            print(f"$ capstan commit --wait, at moment {moment}", file=log, flush=True)
            process = subprocess.Popen([CAPSTAN, "commit", "--wait", self.chain.inside],
                                       stdout=log, stderr=log)
        try:
            self.export(lambda: process.poll() is not None)
            assert process.returncode == 0, "capstan commit fails"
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
                self.chain.has_commits = True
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
            assert any(below(tree, name) == seen for tree in self.program.history + self.past), \
                f"the repository shows half of {name}: {seen}"

    def check_end(self) -> None:
        totals["ends"] += 1
        self.chain.floor = self.program.now
        if self.chain.directory:
            wanted = self.program.history[-1]
            seen = {name: what for name, what in self.plain_files().items() if name in wanted}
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
