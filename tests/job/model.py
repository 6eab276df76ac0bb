# SPDX-License-Identifier: BSD-3-Clause
"""Disturb jobs of `capstan run` under Slurm: model.py TRACKER

Each attempt of a job meets one drawn event, and the next runs on drawn nodes. The oracle is the
same training in this process. An attempt must resume where the last one saved if that had
grace, and otherwise not behind the last resumption.

A whole run has each event once. MODEL_EVENTS names others, with commas.
"""
import contextlib
import os
import pathlib
import random
import re
import subprocess
import sys
import time
from typing import Callable

import trainer

HOSTS = pathlib.Path(__file__).parent.parent / "lib/hosts"
STATE = pathlib.Path(os.environ["HOSTS_STATE"])
NODES = ["h1", "h2", "h3"]
TRACKER = sys.argv[1]
EVENTS = ["warning", "preemption", "requeue", "limit", "slow", "full", "kill", "node", "requeue"]
draw = random.Random(os.environ["CAPSTAN_SEED"] + TRACKER)
DATA = draw.randbytes(1_500_000)


def hosts(*words: str) -> str:
    return subprocess.check_output([HOSTS, *words], text=True).strip()


def admin(*words: str) -> str:
    return hosts("run", "h1", *words)


def user(*words: str) -> str:
    return admin("setpriv", "--reuid=user", "--regid=user", "--clear-groups", "env",
                 f"HOME={os.getcwd()}", "USER=user", *words)


def wait(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 200
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.3)


def text_of(name: str) -> str:
    return pathlib.Path(name).read_text() if os.path.exists(name) else ""


class Task:
    """A job, or one task of an array."""

    def __init__(self, name: str, job: str, nodes: list[str], has_srun: bool) -> None:
        self.name, self.job, self.nodes, self.has_srun = name, job, nodes, has_srun
        self.attempt = 0
        self.gate = 1
        self.safe = {0}  # the steps at which it may resume

    def logged(self, word: str) -> list[int]:
        pattern = rf"^{self.attempt} \d+ {word} (\d+)$"
        return [int(n) for n in re.findall(pattern, text_of(f"{self.name}.log"), re.M)]

    def field(self, name: str) -> str:
        return re.findall(rf"\b{name}=(\S+)", admin("scontrol", "show", "job", self.job))[0]

    def has_stopped(self) -> bool:
        return self.field("JobState") not in ("RUNNING", "COMPLETING", "SIGNALING")

    def open_gate(self, step: int) -> None:
        self.gate = step
        os.symlink(str(step), "gate")
        os.replace("gate", f"{self.name}.gate")

    def start(self, event: str) -> None:
        self.open_gate(self.gate + 2 * trainer.SAVE_EVERY)
        pathlib.Path(f"{self.name}.event").write_text(event)
        if self.attempt > 0:
            time.sleep(2)  # Slurm refuses a start in the second of the last end
            self.nodes = sorted(draw.sample(NODES, len(self.nodes)))
        if event == "node" and self.nodes == ["h1"]:  # it has the controller
            self.nodes = ["h2"]
        admin("scontrol", "update", f"JobId={self.job}", "ReqNodeList=" + ",".join(self.nodes),
              "StartTime=now")
        wait("a start", lambda: self.logged("resumed") or
             int(self.field("Restarts")) > self.attempt or self.field("JobState") == "FAILED")
        resumed = self.logged("resumed")
        print(f"{self.name}: resumes at {resumed} on {self.nodes}; then {event}", flush=True)
        # On a busy machine the limit can come before the program is ready.
        assert (resumed or event == "limit") and set(resumed) <= self.safe, self.safe
        self.safe = set(resumed) or self.safe

    def end_attempt(self, has_grace: bool, must_save: bool) -> None:
        wait("the attempt's end", self.has_stopped)
        assert self.field("JobState") == "PENDING", "it is not requeued"
        saved = self.logged("saved")
        if must_save:
            assert saved[-1:] == [self.gate], f"the last save has failed: {saved}"
        least = max(saved) if has_grace and saved else min(self.safe)
        # It may have been killed between a save and its log.
        self.safe = set(range(least, self.gate + 1))
        self.attempt += 1

    def finish(self) -> None:
        self.open_gate(trainer.LAST_STEP)
        wait("the job's end", self.has_stopped)
        assert self.field("JobState") == "COMPLETED"
        assert int(self.field("Restarts")) == self.attempt
        weights = b""
        for step in range(1, trainer.LAST_STEP + 1):
            weights = trainer.train(weights, DATA, step)
        assert pathlib.Path(f"lustre/{self.name}/weights-0").read_bytes() == weights

    def has_got_one_signal(self) -> None:
        wait("the attempt's end", self.has_stopped)
        assert set(self.logged("signals")) == {1}, self.logged("signals")
        self.end_attempt(has_grace=True, must_save=True)

    # The events.

    def warning(self) -> None:
        user("scancel", "--signal=USR1", self.job)
        self.has_got_one_signal()

    def array(self) -> None:
        user("scancel", "--batch", "--signal=USR1", self.job)
        self.has_got_one_signal()

    def preemption(self) -> None:
        user("sbatch", "-p", "high", "-N", "3", "--exclusive", "-o", "/dev/null", "--wrap=true")
        self.has_got_one_signal()

    def limit(self) -> None:
        wait("the attempt's end", self.has_stopped)
        assert "are left of the job's time" in text_of(f"{self.name}.out")
        self.end_attempt(has_grace=True, must_save=bool(self.logged("resumed")))

    def requeue(self) -> None:
        """As at scancel and at the limit itself: SIGTERM to all, and no further step."""
        wait("a save", lambda: self.gate - 1 in self.logged("saved"))
        is_exec = "exec " in text_of("script")
        user("scontrol", "requeue", self.job)
        # Slurm kills the tasks of an srun that gets SIGTERM, and what a dead script leaves.
        self.end_attempt(True, TRACKER == "cgroup" if self.has_srun else is_exec)

    def slow(self) -> None:
        """The export stands still from before the warning until well after the last save."""
        watcher = re.findall(r"process (\d+) exports", text_of(f"{self.name}.out"))[-1]
        admin("kill", "-STOP", watcher)
        user("scancel", "--signal=TERM", self.job)
        wait("the last save", lambda: self.logged("signals"))
        time.sleep(draw.uniform(3, 8))
        admin("kill", "-CONT", watcher)
        self.has_got_one_signal()

    def full(self) -> None:
        watcher = re.findall(r"process (\d+) exports", text_of(f"{self.name}.out"))[-1]
        admin("kill", "-STOP", watcher)
        with open("lustre/filler", "wb", buffering=0) as filler, contextlib.suppress(OSError):
            while True:
                filler.write(bytes(1 << 20))
        user("scancel", "--signal=USR1", self.job)
        admin("kill", "-CONT", watcher)
        wait("the attempt's end", self.has_stopped)
        os.remove("lustre/filler")
        if self.field("JobState") != "PENDING":  # else a pass under way has made room
            assert self.field("ExitCode") == "75:0", self.field("ExitCode")
            rescue = re.findall(r"^ +(sbatch .*)", text_of(f"{self.name}.out"), re.M)[-1]
            print(rescue, flush=True)
            user("sh", "-c", rescue)
            wait("the rescue", lambda: not admin("squeue", "-h"))
            user("scontrol", "requeue", self.job)
        self.has_got_one_signal()

    def kill(self) -> None:
        time.sleep(draw.uniform(0, 5))
        kill_user(self.nodes)
        wait("the attempt's end", self.has_stopped)
        user("scontrol", "requeue", self.job)
        self.end_attempt(has_grace=False, must_save=False)

    def node(self) -> None:
        lost = draw.choice([node for node in self.nodes if node != "h1"])
        time.sleep(draw.uniform(0, 5))
        hosts("crash", lost)
        admin("scontrol", "update", f"NodeName={lost}", "State=DOWN", "Reason=lost")
        time.sleep(draw.uniform(0, 8))  # a short KillWait
        hosts("start", lost)
        kill_user(self.nodes)
        subprocess.check_call([STATE / "slurm/boot", lost])
        self.end_attempt(has_grace=False, must_save=False)


def kill_user(nodes: list[str]) -> None:
    for number in 19, 9, 9:  # stopped first, so that none sees another's end
        for pid in " ".join(hosts("pids", node) for node in nodes).split():
            with contextlib.suppress(OSError):
                if os.stat(f"/proc/{pid}").st_uid != 0:
                    os.kill(int(pid), number)


def run_job(name: str, events: list[str]) -> None:
    is_array = events[0] == "array"
    nodes = sorted(draw.sample(NODES, draw.choice([1, 2, 2])))
    launcher = draw.choice(["srun", "srun", ""])
    line = " ".join([
        "exec" if is_array or draw.random() < 0.5 else "",
        f"capstan run --scratch {STATE}/disk --in lustre/data=/data --out lustre/$name=/run",
        "--requeue $warn", draw.choice(["--delete", ""]),
        draw.choice(["", "", f"--copies={len(nodes)}"]), "--", launcher, sys.executable,
        trainer.__file__, "$name", draw.choice(["file", "shards"])])
    print(line, flush=True)
    pathlib.Path("script").write_text(f"""#!/bin/sh
name={name}$SLURM_ARRAY_TASK_ID
[ "$(cat $name.event)" != limit ] || warn=--warn=3585
{line}
""")
    job = user("sbatch", "--parsable", f"-N{len(nodes)}", "--time=60", "--begin=now+1hour",
               "--open-mode=append", f"--output={name}{'%a' * is_array}.out",
               *["--array=0-1"] * is_array, "script")
    task = Task(name + "1" * is_array, job + "_1" * is_array, nodes, bool(launcher))
    # A neighbour on the same nodes gets none of the task's signals, and outlives its purge.
    neighbours = [Task(name + "0", job + "_0", nodes, bool(launcher))] * is_array
    for neighbour in neighbours:
        neighbour.start("end")
    for event in events:
        task.start(event)
        getattr(task, event)()
        while neighbours:
            neighbours.pop().finish()
    task.start("end")
    task.finish()
    kept = list(pathlib.Path(".capstan").iterdir())
    assert len(kept) <= events.count("kill") + events.count("node"), kept
    for state in kept:
        assert f"remove {state.absolute()}" in text_of(f"{task.name}.out")
        state.unlink()
    if kept:  # a later job clears them
        user("sbatch", "-N3", f"--wrap=capstan run --scratch {STATE}/disk true")
        wait("a later job", lambda: not admin("squeue", "-h"))


def main() -> None:
    os.makedirs("lustre/data", exist_ok=True)
    pathlib.Path("lustre/data/samples").write_bytes(DATA)
    events = draw.sample(EVENTS, len(EVENTS))
    jobs = [["array", *events[:3]], events[3:6], events[6:]]
    if "MODEL_EVENTS" in os.environ:
        jobs = [os.environ["MODEL_EVENTS"].split(",")]
    elif os.environ.get("CAPSTAN_TEST_SHORT") == "1":
        jobs = [draw.choice(jobs)[:3]]
    for letter, job in zip("abc", jobs):
        run_job(f"{TRACKER}-{letter}", job)


main()
