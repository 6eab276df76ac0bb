# SPDX-License-Identifier: BSD-3-Clause
"""What commit_uses.py and commit_damage.py share. They run beside a mount `mnt` of the cluster."""
from __future__ import annotations

import contextlib
import itertools
import os
import random
import re
import shutil
import signal
import subprocess
import unittest
from pathlib import Path
from typing import Callable, Iterator

from commit_gate import HERE, LOG, PATIENCE_SEC, Death, Gate

CAPSTAN = os.environ["CAPSTAN"]
RECORDS = ".capstan-commits"
Files = dict[str, str]
numbers = itertools.count()


def write(top: Path, files: Files, mode: str = "w") -> None:
    for name, text in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        with open(top / name, mode) as file:
            file.write(text)


def read(top: Path) -> Files:
    """The files and links of a tree."""
    return {str(path.relative_to(top)): f"-> {os.readlink(path)}" if path.is_symlink()
            else path.read_text(errors="replace")
            for path in top.rglob("*") if path.is_symlink() or path.is_file()}


def plain(top: Path) -> Files:
    return {name: text for name, text in read(top).items() if not name.startswith(RECORDS)}


def inside(top: Path) -> str:
    return f"capstan:/{top.relative_to(HERE / 'mnt')}"


def fresh() -> Path:
    return HERE / "mnt" / f"{os.getpid()}-{next(numbers)}"


class Case(unittest.TestCase):
    """`out` is a job's output, and `kept` its repository, unless `place` names a bucket."""

    maxDiff = 2000

    def setUp(self) -> None:
        self.kept, self.out = HERE / "repository", fresh()
        subprocess.run(["chmod", "-fR", "u+rwx", self.kept])
        shutil.rmtree(self.kept, ignore_errors=True)
        self.place, self.said, self.prefix = str(self.kept), "", list[str]()
        self.out.mkdir()

    def use_bucket(self) -> None:
        self.setUp()
        self.place = f"s3://bucket/{self.out.name}"
        with self.watching():
            self.commit()

    def obey_modes(self) -> None:
        if os.getuid() == 0:
            self.prefix = ["setpriv", "--bounding-set", "-dac_override,-dac_read_search,-fowner"]

    def capstan(self, *words: str, status: int | None = 0) -> int:
        done = subprocess.run([*self.prefix, CAPSTAN, *words], timeout=PATIENCE_SEC,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.said = done.stdout.decode(errors="replace")
        self.assertIn(done.returncode, (0, 1) if status is None else (status,), (words, self.said))
        return done.returncode

    def export(self, files: Files | None = None, *options: str, out: Path | None = None) -> None:
        """A plain sync makes a commit where there are records."""
        if not self.place.startswith("s3:"):
            Path(self.place, RECORDS).mkdir(parents=True, exist_ok=True)
        write(out or self.out, files or {})
        self.capstan("sync", *options, inside(out or self.out), self.place)

    def stage_in(self, *options: str) -> Path:
        self.capstan("sync", *options, self.place, inside(top := fresh()))
        return top

    def next_job(self, wanted: Files) -> None:
        self.out = self.stage_in()
        self.assertEqual(read(self.out), wanted, self.said)

    @contextlib.contextmanager
    def watching(self, *options: str, out: Path | None = None) -> Iterator[None]:
        """The watcher is killed at the end."""
        with LOG.open("w") as log:
            subprocess.run([*self.prefix, CAPSTAN, "sync", "--watch", *options,
                            inside(out or self.out), self.place],
                           stdout=log, stderr=log, check=True)
        pid = int(re.findall(r"process (\d+) exports", LOG.read_text())[0])
        with contextlib.closing(Gate(random.Random(0))) as gate:
            gate.know(pid, "")
            yield
            os.kill(pid, signal.SIGKILL)

    def commit(self, out: Path | None = None) -> None:
        self.capstan("commit", "--wait", inside(out or self.out))

    def export_until(self, step: int, act: Callable[[], None]) -> bool:
        """Export, and act before that step. @return False if the export has fewer."""
        def before(node: str, call: str) -> None:
            if len(gate.steps) == step:
                acted.append(call)
                act()

        LOG.write_text("")
        acted: list[str] = []
        with contextlib.closing(Gate(random.Random(step))) as gate, contextlib.suppress(Death):
            process = gate.start(CAPSTAN, "sync", inside(self.out), self.place)
            while process.poll() is None:
                gate.step(0.003, before)
            self.assertEqual(process.returncode, 0, LOG.read_text())
        process.wait()
        return bool(acted)


def die() -> None:
    raise Death
