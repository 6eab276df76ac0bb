# SPDX-License-Identifier: BSD-3-Clause
"""commit_deaths.py PYTHON FRAMEWORK DEATHS: jobs of `capstan run` whose node dies in an export.

The program is one of commit_savers.py, with its output redirected into the --out. When a save has
finished, the program is killed, or the node dies at a drawn step of the export (commit_gate.py).
The next job must resume from a save that had finished, with the same weights, and never from an
earlier one than the job before. A killed program's last save must not be withheld.
"""
from __future__ import annotations

import os
import random
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

from commit_gate import HERE, LOG, PATIENCE_SEC, Death, Gate

python, framework, deaths = sys.argv[1:]
rng = random.Random(os.environ.get("CAPSTAN_SEED", "1") + framework)
IDLE_SEC = 1  # without a step: the export has probably ended, so save again


class Job:
    """All of its processes end with the first one of its namespace."""

    def __init__(self) -> None:
        shutil.rmtree(HERE / "scratch", ignore_errors=True)
        LOG.write_text("")
        self.gate = Gate(rng)
        self.node = self.gate.start(
            "unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c",
            'mount -t tmpfs tmpfs /dev/shm && "$@"', "sh", "capstan", "run", "--scratch", "scratch",
            "--mount", "mnt", "--out", "repository=/run", *["--delete"] * rng.randrange(2), "--",
            "sh", "-c", f'exec "$@" 3>&1 {rng.choice([">", ">", ">>"])}mnt/run/train.log 2>&1',
            "sh", python, str(Path(__file__).with_name("commit_savers.py")), framework,
            str(HERE / "mnt/run"), stdin=subprocess.PIPE)
        self.events = 0
        self.fuse = -1  # the steps until the node dies

    def burn(self, node: str, call: str) -> None:
        self.fuse -= 1
        if self.fuse == 0:
            raise Death(call)

    def order(self, line: str) -> tuple[int, str]:
        """Return the step and digest of the program's next event."""
        assert self.node.stdin
        os.write(self.node.stdin.fileno(), line.encode())
        deadline = time.monotonic() + PATIENCE_SEC
        while len(found := re.findall(r"^(?:resumed|saved|safe) (\d+) (\S+)\n", LOG.read_text(),
                                      re.M)) <= self.events:
            assert self.node.poll() is None, "the job fails"
            assert time.monotonic() < deadline, "the job gets nowhere"
            self.gate.step(0.05, self.burn)
        self.events += 1
        return int(found[-1][0]), found[-1][1]

    def export(self, fuse: int) -> int:
        """Let the watcher choose its moment. Return its steps, if they are fewer than `fuse`."""
        self.fuse = fuse
        deadline = time.monotonic() + PATIENCE_SEC
        while self.fuse == fuse or time.monotonic() < deadline:
            assert time.monotonic() < deadline, "the save is not exported"
            before = self.fuse
            self.gate.step(0.05, self.burn)
            if self.fuse != before:
                deadline = time.monotonic() + IDLE_SEC
        steps, self.fuse = fuse - self.fuse, -1
        return steps

    def finish(self, order: str = "", status: int = 0) -> None:
        assert self.node.stdin
        os.write(self.node.stdin.fileno(), order.encode())
        self.node.stdin.close()
        deadline = time.monotonic() + PATIENCE_SEC
        while self.node.poll() is None:
            assert time.monotonic() < deadline, "the job does not end"
            self.gate.step(0.05, self.burn)
        assert self.node.returncode == status, f"the job ends with {self.node.returncode}"

    def kill(self) -> None:
        if self.node.poll() is None:
            children = Path(f"/proc/{self.node.pid}/task/{self.node.pid}/children").read_text()
            for pid in children.split():
                self.gate.know(int(pid), "")  # it ends last, so the gate waits for all others
        self.gate.close()
        self.node.wait()


def main() -> None:
    saves: set[tuple[int, str]] = set()
    floor, steps = 0, 0
    for attempt in range(int(deaths) + 1):
        job = Job()
        try:
            resumed = job.order("")
            assert resumed[0] >= floor, f"it resumes at step {resumed[0]}, before {floor}"
            # mdrun saves unasked, and checks its files itself.
            assert resumed in saves or attempt == 0 or framework == "gromacs", (resumed, saves)
            floor = resumed[0]
            if attempt == 0:
                saves.add(first := job.order("save\n"))
                job.order("commit\n")
                floor, steps = first[0], len(job.gate.steps)
            while attempt < int(deaths):
                saves.add(saved := job.order("save\n"))
                if rng.random() < 0.4:
                    job.finish("die\n", 137)
                    floor = saved[0]
                    raise Death("SIGKILL to the program")
                steps = job.export(rng.randint(1, steps + steps // 4))
            job.order("save\n")
            job.finish()
            print(f"ok: {framework} resumes at step {resumed[0]} after {deaths} deaths, and ends")
        except Death as death:
            print(f"{framework}: resumes at step {resumed[0]}, saves {saved[0]}, dies at {death}",
                  flush=True)
        except AssertionError:
            print(LOG.read_text(),
                  *map(Path.read_text, HERE.glob("repository/train.log")), flush=True)
            raise
        finally:
            job.kill()


main()
