# SPDX-License-Identifier: BSD-3-Clause
"""The ways and the rows of benchmarks/first_epoch: cache_table.py CAPSTAN WORK [CHOICE...]"""
import contextlib
import dataclasses
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import threading
import time
from typing import Any

import epoch
from epoch import HOSTS, NODES

CAPSTAN, WORK, *CHOICES = sys.argv[1:]
STATE = pathlib.Path(os.environ["HOSTS_STATE"])
REPOSITORY, DISK, POINT = f"{WORK}/mnt", f"{WORK}/data", f"{WORK}/point"
SCRATCH = int(os.environ.get("SCRATCH", 24)) << 20  # of a node
SIZE_MAX = int(os.environ.get("MIB", 320)) << 20
NAMES = 27 << 19  # which RocksDB allocates for each target at its start
SECONDS = float(os.environ.get("EPOCH_SECONDS", 25))
LIMIT = float(os.environ.get("LIMIT", 1.5))
STORE = pathlib.Path(os.environ.get("JSON", f"{WORK}/json"))
WAYS = ["place", "copy", "rclone", "capstan"]
TICKS = os.sysconf("SC_CLK_TCK")


def on(host: str, *words: str) -> list[str]:
    return [HOSTS, "run", host, *words]


def on_nodes(*words: str, check: bool = True) -> None:
    started = [subprocess.Popen(on(node, *words), stdout=sys.stderr) for node in NODES]
    assert not any([one.wait() for one in started]) or not check, words


def pids_of(hosts: list[str]) -> set[int]:
    return {int(pid) for host in hosts
            for pid in subprocess.check_output([HOSTS, "pids", host]).split()}


def link_bytes() -> int:
    """All that the nodes have received from the repository."""
    tables = [pathlib.Path(f"/proc/{int((STATE / f'{node}.pid').read_text())}/net/dev").read_text()
              for node in NODES]
    return sum(int(table.split("eth1:")[1].split()[0]) for table in tables)


def cpu_seconds() -> float:
    ticks = 0
    for pid in pids_of([*NODES, "h5"]):
        with contextlib.suppress(OSError):
            fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            ticks += sum(map(int, fields[11:15]))
    return ticks / TICKS


def limit_links(mbit: float) -> None:
    shape = f"root tbf rate {mbit * 1e6:.0f}bit burst 32kb latency 2s".split()
    for node in NODES:
        subprocess.check_call(["tc", "-n", f"{STATE.name}-switch", "qdisc", "replace", "dev",
                               f"{node}-1", *shape])


@dataclasses.dataclass
class Result:
    terms: list[Any]  # of its row: size, layout, scratch and Mbit/s
    way: str
    seconds: float
    epochs: list[float]
    sent: float
    later: float | None
    link: float
    cores: float
    failure: str


class Row:
    def __init__(self, factor: float, layout: str) -> None:
        self.factor, self.layout = factor, layout
        self.scratch = min(SCRATCH, round(SIZE_MAX / factor / len(NODES)))
        self.samples = round(factor * len(NODES) * self.scratch / epoch.SAMPLE)
        self.size = self.samples * epoch.SAMPLE
        self.mbit = self.size * 8e-6 / len(NODES) / SECONDS
        self.top = f"{REPOSITORY}/{layout}-{factor}"
        self.terms = [factor, layout, self.scratch, round(self.mbit, 3)]

    def training(self, top: str) -> list[str]:
        compute = SECONDS / 50
        return [sys.executable, epoch.__file__, self.layout, str(self.samples), str(compute), top]

    # Each way prepares the nodes, within the job's time, and returns the job's command.

    def place(self) -> list[str]:
        return self.training(self.top)

    def copy(self) -> list[str]:
        on_nodes("cp", "-r", self.top, f"{DISK}/set")
        return self.training(f"{DISK}/set")

    def rclone(self) -> list[str]:
        """By default it would read 16 MiB for each sample, and hash a file at each open."""
        on_nodes("sh", "-c", f"""rclone mount {self.top} {POINT} --read-only --config /dev/null \
            --vfs-cache-mode full --cache-dir {DISK} --vfs-cache-max-size {self.scratch}B \
            --vfs-cache-poll-interval 200ms --buffer-size 0 --vfs-fast-fingerprint --no-checksum \
            --log-file {WORK}/said &
            until mountpoint -q {POINT}; do kill -0 $! || exit; sleep 0.05; done""")
        return self.training(POINT)

    def capstan(self) -> list[str]:
        return [CAPSTAN, "run", "--hosts", ",".join(NODES), "--agent", f"{HOSTS} agent",
                "--scratch", DISK, "--targets=1", "--mount", POINT, "--import", f"{self.top}=/set",
                "--", *self.training(f"{POINT}/set")]

    def measure(self, way: str) -> Result:
        daemons = pids_of(NODES)

        def end_job() -> None:
            while pids := pids_of(NODES) - daemons:
                for pid in pids:
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)
                time.sleep(0.1)

        size = (self.scratch + NAMES) * 3 // 2
        on_nodes("mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", DISK)
        cpu, sent, start = cpu_seconds(), link_bytes(), time.monotonic()
        marks, used = [], []  # time and bytes at each epoch's edge; CPU time
        limit = LIMIT * epoch.EPOCHS * SECONDS + 10
        timer = threading.Timer(limit, lambda: (used.append(cpu_seconds()), end_job()))
        timer.start()
        with open(f"{WORK}/said", "w") as said, subprocess.Popen(
                on("h1", *getattr(self, way)()), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                stderr=said) as job:
            while len(marks) <= epoch.EPOCHS and job.stdout.readline():
                marks.append((time.monotonic(), link_bytes()))
            timer.cancel()
            failure = "stopped" if used else ""
            used.append(cpu_seconds())
        seconds = time.monotonic() - start
        failure = failure or "failed" * bool(job.returncode)
        sent, excess = (link_bytes() - sent) / self.size, self.size - len(NODES) * self.scratch
        if failure == "failed" or way == "capstan":
            print(pathlib.Path(f"{WORK}/said").read_text()[-2000:], end="", file=sys.stderr)
        end_job()
        on_nodes("umount", "-lq", POINT, DISK, check=False)
        return Result(
            self.terms, way, seconds, [b[0] - a[0] for a, b in zip(marks, marks[1:])], sent,
            (marks[-1][1] - marks[1][1]) / 2 / excess if excess > 0 and not failure else None,
            sent * SECONDS / seconds, (used[0] - cpu) / seconds, failure)

    def show(self, result: Result) -> None:
        epochs = " ".join(f"{seconds:.2f}" for seconds in result.epochs)
        later = f"{result.later:.2f}" if result.later is not None else "-"
        print(f"{self.factor:4g} {self.layout:6} {self.mbit:6.1f} {result.way:7} "
              f"{result.seconds:7.1f} {epochs:>17} {result.sent:5.2f} {later:>5} "
              f"{result.link:5.2f} {result.cores:5.2f} {result.failure}".rstrip(), flush=True)

    def run(self, ways: list[str]) -> bool:
        """@return False if Capstan, or reading in place, has failed."""
        home = f"/proc/{int((STATE / 'h5.pid').read_text())}/root{self.top}"
        stored = [Result(**json.loads(line)) for line in STORE.read_text().splitlines()]
        results = {one.way: one for one in stored if one.terms == self.terms and one.way in ways}
        limit_links(self.mbit)
        for way in (way for way in ways if way != "copy" or self.size <= self.scratch):
            if way not in results:
                if not os.path.exists(home):
                    epoch.make(home, self.layout, self.samples)
                results[way] = self.measure(way)
                with open(STORE, "a") as file:
                    print(json.dumps(dataclasses.asdict(results[way])), file=file)
            self.show(results[way])
        shutil.rmtree(home, ignore_errors=True)
        return not any(results[way].failure for way in results if way in ("place", "capstan"))


def chosen(known: list[str]) -> list[str]:
    return [word for word in known if word in CHOICES] or known


def main() -> None:
    try:
        factors = [float(word) for word in CHOICES if word not in [*WAYS, *epoch.PER_FILE]]
    except ValueError as error:
        sys.exit(f"first_epoch: {error}; try --help")
    os.mkdir(POINT)
    STORE.touch()
    print("size layout Mbit/s way     seconds            epochs  sent later  link cores")
    sys.exit(not all([Row(factor, layout).run(chosen(WAYS))
                      for factor in factors or [0.1, 0.5, 1.3, 10]
                      for layout in chosen(list(epoch.PER_FILE))]))


main()
