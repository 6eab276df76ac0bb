# SPDX-License-Identifier: BSD-3-Clause
"""Compare `capstan run --import data --out out` with a local directory: cache_model.py SEED COUNT

Up to ROUND seeds share a repository, and a series of jobs whose program is cache_steps.py. Inputs
and outputs each exceed the scratch. This process kills servers, movers, exports and whole jobs,
and changes the repository between the jobs. If the first seed is odd, the jobs keep their cache.
These rules must hold:

- Each step gives what it gives on the local directory. So nothing fails for lack of room.
- A source that changes during a job gives its old bytes, or EIO and a message with its name.
- After a job or a rescue, the repository's plain tree is the local directory.
- After a kill, the next job finds a state that the directory has had since the last commit.
"""
import contextlib
import dataclasses
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import time

import cache_steps
from cache_steps import BULK, WITHOUT, Plan

HOSTS = str(pathlib.Path(__file__).parent.parent / "lib/hosts")
SCRATCH = os.environ["HOSTS_STATE"] + "/disk"
NODES = ["h1", "h2"]
ROUND = 125
JOB_SECONDS = 240
VICTIMS = {"servers": rb"capstan-server\0--cluster", "exports": rb"\0--watch\0",
           "movers": rb"\0--serve\0"}
ORACLE = pathlib.Path("oracle")


def pids_of(*nodes: str) -> list[int]:
    return [int(pid) for node in nodes
            for pid in subprocess.check_output([HOSTS, "pids", node]).split()]


def kill_one(kind: str, draw: random.Random) -> None:
    found = []
    for pid in pids_of(*NODES):
        with contextlib.suppress(OSError):
            # A mover is a fork of its node's services, which have no threads.
            if re.search(VICTIMS[kind], pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()) and \
                    (kind != "movers" or len(os.listdir(f"/proc/{pid}/task")) > 1):
                found.append(pid)
    if found:  # else it has not come back yet
        print(f"kills one of {len(found)} {kind}", flush=True)
        with contextlib.suppress(ProcessLookupError):
            os.kill(draw.choice(found), signal.SIGKILL)


def kill_job() -> None:
    for number in signal.SIGSTOP, signal.SIGKILL:  # so that none sees another's end
        for pid in pids_of(*NODES):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
    while pids := pids_of(*NODES):
        subprocess.call(["kill", "-KILL", *map(str, pids)], stderr=subprocess.DEVNULL)
        time.sleep(0.1)


class Round:
    def __init__(self, seeds: range) -> None:
        self.seeds = [BULK, *seeds]
        self.draw = random.Random(seeds[0])
        self.options = ["--keep-cache"] * (seeds[0] % 2)
        self.phase = 0
        self.lost_phase: int | None = None
        cache_steps.put(pathlib.Path(f"data/{BULK}/large"), cache_steps.noise(0, cache_steps.LARGE))
        for seed in self.seeds:
            draw = random.Random(seed)
            os.makedirs(f"out/{seed}")
            os.makedirs(ORACLE / f"out/{seed}")
            for name in cache_steps.INPUTS:
                cache_steps.put(pathlib.Path(f"data/{seed}/{name}"), cache_steps.noise(
                    draw.getrandbits(32), max(cache_steps.draw_size(draw) for _ in range(2))))

    def disturb(self, job: subprocess.Popen[str], plan: Plan, end: str) -> list[str]:
        """Follow the program's lines. @return the inputs that it could not read."""
        refused, kinds = [], [kind for kind in VICTIMS if kind not in WITHOUT]
        for line in job.stdout:
            word, _, rest = line.strip().partition(" ")
            if word == "refused":
                refused.append(rest)
            elif word == "phase" and end == "kill" and int(rest) == plan.phases[-1]:
                time.sleep(self.draw.uniform(0, 2))
                kill_job()
            elif word == "idle" and end == "rescue":
                kill_job()
            elif word == "phase" and kinds:
                time.sleep(self.draw.uniform(0, 0.5))
                kill_one(kinds[(self.seeds[1] + int(rest)) % len(kinds)], self.draw)
        return refused

    def run_job(self, phases: int, end: str) -> None:
        shutil.rmtree(ORACLE / "data", ignore_errors=True)
        shutil.copytree("data", ORACLE / "data")
        plan = Plan(self.seeds, list(range(self.phase, self.phase + phases)), end != "exit",
                    self.lost_phase, f"/proc/{os.getpid()}/cwd")
        print(f"phases {plan.phases}, then {end}", flush=True)
        limit = threading.Timer(JOB_SECONDS, kill_job)
        limit.start()
        with open("said", "w") as said, subprocess.Popen(
                [HOSTS, "run", "h1", "capstan", "run", "--agent", f"{HOSTS} agent", "--hosts",
                 ",".join(NODES), "--scratch", SCRATCH, "--targets=1", "--import=data",
                 "--out=out", *self.options, "--", sys.executable, cache_steps.__file__,
                 json.dumps(dataclasses.asdict(plan))],
                stdout=subprocess.PIPE, stderr=said, text=True) as job:
            refused = self.disturb(job, plan, end)
        is_late = limit.finished.is_set()
        limit.cancel()
        told = pathlib.Path("said").read_text()
        print(told, end="", flush=True)
        assert not is_late, "the job hangs"
        assert job.returncode == (0 if end == "exit" else -signal.SIGKILL), job.returncode
        for name in refused if end == "exit" else []:
            assert f"{os.getcwd()}/{name}:" in told, f"no message names {name}"
        self.phase += phases
        self.lost_phase = plan.phases[-1] if end == "kill" else None
        getattr(self, f"after_{end}")()

    def compare(self, may_have_more: bool) -> None:
        for seed in self.seeds:
            found, wanted = (cache_steps.files_of(top / f"out/{seed}")
                             for top in (pathlib.Path(), ORACLE))
            for name in found.keys() | wanted.keys():
                assert found.get(name) == wanted.get(name) or \
                    (may_have_more and name not in wanted), f"out/{seed}/{name}: " + \
                    cache_steps.describe(found.get(name), wanted.get(name))

    def after_exit(self) -> None:
        self.compare(False)
        for seed in self.seeds[1:] if "changes" not in WITHOUT else []:
            key, name = self.draw.getrandbits(32), self.draw.choice(cache_steps.OUTPUTS)
            cache_steps.change_file(pathlib.Path(f"data/{seed}/{key % 3}"), key)
            for top in pathlib.Path(), ORACLE:
                cache_steps.change_file(top / f"out/{seed}/{name}", key)

    def after_kill(self) -> None:
        """Give the data up, as the manual says."""
        for state in pathlib.Path.home().glob(".capstan/*.state"):
            state.unlink()

    def after_rescue(self) -> None:
        """A rescue exports all that the job has written, and deletes nothing."""
        state, = pathlib.Path.home().glob(".capstan/*.state")
        subprocess.check_call([HOSTS, "run", "h1", "sh", "-c", state.read_text().split("\n")[1]])
        for seed in self.seeds:
            for step in cache_steps.steps_of(seed, self.phase - 1):
                if step[0] in cache_steps.CHANGES:
                    cache_steps.Side("oracle", seed)(step)
        self.compare(True)
        for seed in self.seeds:
            shutil.copytree(f"out/{seed}", ORACLE / f"out/{seed}", dirs_exist_ok=True)

    def run(self) -> None:
        ends = self.draw.sample(["kill", "rescue"], 2) if "jobs" not in WITHOUT else []
        self.run_job(3, "exit")
        for end in ends:
            self.run_job(2, end)
        self.run_job(2, "exit")


def main() -> None:
    first, count = map(int, sys.argv[1:])
    for start in range(first, first + count, ROUND):
        seeds = range(start, min(start + ROUND, first + count))
        print(f"--- CAPSTAN_SEED={start} MODEL_SEEDS={len(seeds)}", flush=True)
        os.mkdir("round")
        with contextlib.chdir("round"):
            Round(seeds).run()
        shutil.rmtree("round")


main()
