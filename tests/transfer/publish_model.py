# SPDX-License-Identifier: BSD-3-Clause
"""publish_model.py CAPSTAN DIR SEED ROUNDS: checkpoints go through sync and import.

In each direction a program saves checkpoints, under new names or over the last one. The
command that follows may meet a file that fails, a second writer, a second command, or a
kill. The promises of doc/tiers.md are the oracle:

  - a sync to a directory shows a new directory whole, or not at all;
  - unless a file has failed, such a directory comes before the `latest` that names it;
  - a failure leaves every file whole;
  - the second writer's file stays;
  - commands that run at the same time all succeed;
  - a command that meets nothing brings everything, and leaves no hidden name.

DIR/s3 steers the s3_server.py at AWS_ENDPOINT_URL.
"""
import json
import os
import random
import shutil
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

SHARDS = ["0", "1", "2", "deep/3", "deep/4"]
HIDDEN = ".capstan-stage-new-"
THEIRS = -1  # as a step
WAYS = [("sync", "here", "cluster"), ("sync", "cluster", "here"), ("sync", "cluster", "s3"),
        ("sync", "s3", "cluster"), ("import", "here", "cluster"), ("import", "s3", "cluster")]
CAPSTAN, WORK = sys.argv[1], Path(sys.argv[2])
Steps = dict[str, int]


def must(*args: object, data: bytes = b"") -> bytes:
    return subprocess.run([CAPSTAN, *map(str, args)], input=data, stdout=subprocess.PIPE,
                          check=True, timeout=300).stdout


def content(step: int) -> bytes:
    """Its length tells the step, so that an absent file need not be read."""
    return b"%c" % (66 + step % 20) * (step + 2)


def step_of(data: bytes) -> int:
    assert data == content(len(data) - 2), data
    return len(data) - 2


class Side:
    def __init__(self, kind: str, name: str) -> None:
        self.kind, self.top, self.local = kind, f"/{name}", WORK / name
        self.url = f"{os.environ['AWS_ENDPOINT_URL']}/public/{name}"
        self.operand = {"here": str(self.local), "cluster": f"capstan:/{name}",
                        "s3": f"s3://public/{name}"}[kind]
        if kind == "cluster":
            must("mkdir", self.top)

    def write(self, files: Steps) -> None:
        """In this order."""
        if self.kind == "cluster":
            shutil.rmtree(self.local, ignore_errors=True)
        for key, step in files.items():
            if self.kind == "s3":
                urllib.request.urlopen(urllib.request.Request(
                    f"{self.url}/{key}", content(step), method="PUT")).close()
                continue
            (self.local / key).parent.mkdir(parents=True, exist_ok=True)
            (self.local / key).write_bytes(content(step))
            os.utime(self.local / key, ns=(0, time.time_ns() - 10**9))
        if self.kind == "cluster":
            must("cp", "-rp", f"{self.local}/.", self.operand)

    def read(self, keys: list[str], is_absent: bool) -> Steps:
        if is_absent:
            found = json.loads(must("find", self.top, "-type", "f", "--json"))
            sizes = {file["path"][len(self.top) + 1:]: file["size"] for file in found}
            return {key: sizes[key] - 2 for key in keys if key in sizes}
        if self.kind == "cluster":
            shutil.rmtree(self.local, ignore_errors=True)
            must("get", "-r", self.top, self.local)
        steps = {}
        for key in keys:
            try:
                steps[key] = step_of(urllib.request.urlopen(f"{self.url}/{key}").read()
                                     if self.kind == "s3" else (self.local / key).read_bytes())
            except (FileNotFoundError, urllib.error.HTTPError):
                pass
        return steps


class Model:
    def __init__(self, way: tuple[str, str, str], seed: int) -> None:
        name = f"{'-'.join(way)}-{seed}"
        self.verb, self.random = way[0], random.Random(name)
        self.source, self.to = Side(way[1], f"{name}-from"), Side(way[2], f"{name}-to")
        self.saved: Steps = {}
        self.folders: dict[int, str] = {}  # by step
        self.seen: Steps = {}
        self.duration = 0.05
        self.hides = self.verb == "sync" and self.to.kind != "s3"

    def save(self) -> str:
        step = len(self.folders)
        is_new = step > 0 and self.random.random() < 0.6
        folder = self.folders[step] = f"step-{step}" if is_new else "last"
        names = self.random.sample(SHARDS, len(SHARDS)) + [".metadata"]
        files = {f"{folder}/{name}": step for name in names} | {"latest": step}
        self.source.write(files)
        self.saved |= files
        return folder

    def run(self, *options: str, count: int = 1, is_killed: bool = False) -> int:
        args = [CAPSTAN, self.verb, *options, "-j", self.random.choice(["1", "4"]),
                *(["--no-mover"] if self.verb == "import" else []),
                self.source.operand, self.to.operand]
        start = time.monotonic()
        children = [subprocess.Popen(args) for _ in range(count)]
        if is_killed:
            time.sleep(self.random.uniform(0.5, 1) * self.duration)
            children[0].kill()
        statuses = [child.wait(timeout=300) for child in children]
        if not is_killed:
            self.duration = time.monotonic() - start
        print(*args[1:], "->", statuses)
        assert set(statuses) <= {0, 1, -9}
        assert count == 1 or set(statuses) == {0} or not self.hides
        self.seen = self.to.read(list(self.saved), self.verb == "import")
        if self.hides:
            self.check_new_directory(has_failed=statuses[0] == 1)
        return statuses[0]

    def check_new_directory(self, has_failed: bool) -> None:
        step = len(self.folders) - 1
        if self.folders[step] == "last" and step > 0:
            return
        steps = [self.seen.get(f"{self.folders[step]}/{name}") for name in SHARDS + [".metadata"]]
        assert set(steps) in ({None}, {step}), f"a part of step {step}: {self.seen}"
        assert has_failed or steps[0] == step or self.seen.get("latest") != step, self.seen

    def meet_failure(self, folder: str) -> None:
        key = f"{folder}/{self.random.choice(SHARDS)}"
        blocked = None
        if "s3" in (self.source.kind, self.to.kind):
            (WORK / "s3/faults").write_text(f"^(GET|PUT).*{key}: 403\n" * 9)
        elif self.source.kind == "here":
            blocked = self.source.local / self.random.choice([key, f"{folder}/deep"])
        else:
            shown = self.to.local / folder
            blocked = (shown if shown.exists() else shown.with_name(HIDDEN + folder)) / "deep"
            blocked.mkdir(parents=True, exist_ok=True)
        if blocked is not None:
            blocked.chmod(0 if self.source.kind == "here" else 0o555)
        assert self.run() == 1
        if blocked is not None:
            blocked.chmod(0o755)
        (WORK / "s3/faults").write_text("")

    def meet_writer(self, folder: str) -> None:
        key = f"{folder}/{self.random.choice(SHARDS)}"
        if key not in self.seen:
            return
        self.to.write({key: THEIRS})
        assert self.run() == (self.verb == "sync")
        assert self.seen[key] == THEIRS, f"{key} is lost"
        if self.verb == "sync":
            assert self.run("--overwrite") == 0
        else:
            must("rm", f"{self.to.top}/{key}")

    def round(self, hazard: str) -> None:
        folder = self.save()
        print(f"step {len(self.folders) - 1} in {folder} meets {hazard}")
        if hazard == "a failure":
            self.meet_failure(folder)
        elif hazard == "a writer":
            self.meet_writer(folder)
        elif hazard != "nothing":
            self.run(count=1 + 2 * (hazard == "a command"), is_killed=hazard == "a kill")
        assert self.run() == 0
        assert self.seen == self.saved
        assert not self.hides or not list(self.to.local.rglob(".capstan-*"))


def main() -> None:
    for way in WAYS:
        model = Model(way, int(sys.argv[3]))
        model.round("nothing")
        hazards = ["a failure", "a writer", "a command", "a kill"] * int(sys.argv[4])
        if way[:2] == ("import", "s3"):  # it only lists, so no single object can fail
            hazards = [hazard for hazard in hazards if hazard != "a failure"]
        for hazard in model.random.sample(hazards, len(hazards)):
            model.round(hazard)


main()
