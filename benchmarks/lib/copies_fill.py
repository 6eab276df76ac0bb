# SPDX-License-Identifier: BSD-3-Clause
"""How fast a new copy is filled, and what it leaves to readers.

A file of some size lies on one target of a cluster with one copy of everything.
Then `capstan up --copies 2` makes the others. Their counters (`capstan status`)
tell when bytes begin and end to flow, so the start of servers does not count. On a
disk, all is there before the clock starts, and again before it stops.

Then half as much, while ranks read it again and again; they go on for SECONDS_AFTER.
They are started beforehand, but open the file when there are two copies: ranks that
know of one find the servers no more.
"""
import json
import mmap
import re
import signal
import statistics
import subprocess
import tempfile
import threading
import time
from typing import Optional

from lib.cluster_hosts import ClusterHosts, Way
from lib.gluster import run
from lib.peers_hosts import BetweenHosts
from lib.peers_load import LARGE, Figure
from lib.ranks import command

SECONDS_MAX = 600  # until a copy is filled
SECONDS_AFTER = 2
LOOK_SECONDS = 0.05  # between looks at the counters
# Waits for a file; then it becomes the other words.
WAIT = 'until [ -e "$0" ]; do sleep 0.02; done; exec "$@"'
PASS_MAX = 32  # transfers of a rank between two looks at its speed
FOREVER = 1 << 20  # repeats


def warm_memory(mib: int) -> None:
    """Use and free more than a copy will take. A virtual machine may have given free
    pages back to its host: their first use then costs more than copying does."""
    mmap.mmap(-1, (2 * mib) << 20, mmap.MAP_PRIVATE | mmap.MAP_POPULATE).close()


class Readers:
    """Ranks that read, and when each pass over the file has ended."""

    def __init__(self, bench: BetweenHosts, way: Way, count: int) -> None:
        args = bench.args
        self.sign = bench.work / "read"
        self.sign.unlink(missing_ok=True)
        words, env = command(args.ranks, way[0], [
            "sh", "-c", WAIT, self.sign, args.build / "benchmarks/peers_io", way[1],
            "large", count, FOREVER, "read"],
            bench.hosts.mpirun(bench.clients, args.ranks))
        self.passes: list[tuple[float, float]] = []  # end, MiB/s
        # Ranks that are stopped complain of each other.
        self.errors = tempfile.TemporaryFile("w+")
        self.process = subprocess.Popen(words, env=env, text=True,
                                        stdin=subprocess.DEVNULL,
                                        stdout=subprocess.PIPE, stderr=self.errors)
        self.thread = threading.Thread(target=self.listen)
        self.thread.start()

    def begin(self) -> None:
        self.sign.touch()

    def listen(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            if line.startswith("{"):
                self.passes.append((time.monotonic(), json.loads(line)["read_mib_s"]))

    def speed(self, since: float, until: float) -> float:
        """@return the mean of passes that were under way then, without the first:
        it has the start of the libraries in it."""
        deadline = time.monotonic() + 60
        while len(self.passes) < 2 or self.passes[-1][0] < until:
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.errors.seek(0)
                raise RuntimeError(f"the readers have stopped: {self.errors.read()}")
            time.sleep(0.05)
        within = [speed for (begin, _), (end, speed) in
                  zip(self.passes, self.passes[1:]) if begin < until and end > since]
        return statistics.harmonic_mean(within or [self.passes[1][1]])

    def stop(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(60)
        self.thread.join()
        self.errors.close()


class Filling:
    """New copies, each of a new cluster."""

    def __init__(self, bench: BetweenHosts, is_in_memory: bool, mib: int) -> None:
        self.bench, self.is_in_memory, self.mib = bench, is_in_memory, mib
        self.root = bench.work / "fill"
        # One target has the whole file.
        self.hints = bench.work / "hints"
        self.hints.write_text("striping_factor 1\n")

    def start(self, mib: int) -> tuple[ClusterHosts, Way]:
        """@return a cluster with a file."""
        args = self.bench.args
        cluster = ClusterHosts(args.build, self.bench.hosts, self.bench.servers,
                               self.root, self.is_in_memory)
        cluster.up("--provider", args.provider, "--auth", "none", "--targets", 1)
        way = (dict(cluster.env(), ROMIO_HINTS=str(self.hints)), "capstan:/data")
        self.bench.ranks(way[0], [args.build / "benchmarks/peers_io", way[1], "fill",
                                  mib // args.ranks, 1])
        self.sync(cluster)
        return cluster, way

    @staticmethod
    def sync(cluster: ClusterHosts) -> None:
        if not cluster.is_in_memory:
            run("sync", "--file-system", cluster.root)

    def watch(self, cluster: ClusterHosts,
              readers: Optional[Readers] = None) -> tuple[float, float, float]:
        """Make second copies, and look until all are in sync.
        @return from when to when bytes were seen to flow, and MiB/s."""
        warm_memory(self.mib)
        cluster.up("--copies", 2)
        if readers:
            readers.begin()
        looks = [(time.monotonic(), 0)]
        is_whole = False
        while not is_whole:
            if looks[-1][0] > looks[0][0] + SECONDS_MAX:
                raise RuntimeError(f"no copy in {SECONDS_MAX} s")
            time.sleep(LOOK_SECONDS)
            targets = cluster.targets()
            looks.append((time.monotonic(), sum(t["copied_bytes"] for t in targets)))
            is_whole = bool(targets) and all(
                t["copies_in_sync"] == t["copies"] > 1 for t in targets)
        self.sync(cluster)
        began, before = next((look for look in looks if look[1] > 0), looks[0])
        ended, after = time.monotonic(), looks[-1][1]
        if before == after:  # all of it came before the first look
            began, before = looks[0]
        return began, ended, (after - before) / LARGE / (ended - began)

    def alone(self) -> Figure:
        """@return the speed of filling while nothing else runs."""
        cluster, _ = self.start(self.mib)
        try:
            return {"fill_mib_s": self.watch(cluster)[2]}
        finally:
            cluster.stop()

    def with_readers(self) -> Figure:
        """@return readers' speed meanwhile and afterwards, and that of filling."""
        mib = self.mib // 2
        cluster, way = self.start(mib)
        readers = Readers(self.bench, way, min(mib // self.bench.args.ranks, PASS_MAX))
        try:
            began, ended, filling = self.watch(cluster, readers)
            while time.monotonic() < ended + SECONDS_AFTER:  # looks cost readers, too
                time.sleep(LOOK_SECONDS)
                cluster.targets()
            return {"read_meanwhile_mib_s": readers.speed(began, ended),
                    "read_mib_s": readers.speed(ended, ended + SECONDS_AFTER),
                    "fill_meanwhile_mib_s": filling}
        finally:
            readers.stop()
            cluster.stop()

    def plain_copy(self) -> Figure:
        """@return what one host can copy there with blocks as large, and a sync."""
        host = self.bench.servers[0]
        place = "/dev/shm" if self.is_in_memory else str(self.bench.work)
        host.run("sh", "-c", f"""cd {place} && mkdir plain && cd plain &&
            dd if=/dev/urandom of=part bs=1M count=32 2>/dev/null &&
            for i in $(seq {-(-self.mib // 32)}); do cat part; done >from &&
            sync from""")
        warm_memory(self.mib)
        said = host.run("sh", "-c", f"""cd {place}/plain &&
            LC_ALL=C dd if=from of=to bs=1M conv=fsync 2>&1
            cd .. && rm -r plain""")
        found = re.search(r"(\d+) bytes.*, ([\d.]+) s", said)
        if not found:
            raise RuntimeError(f"dd: {said}")
        return {"copy_mib_s": int(found[1]) / LARGE / float(found[2])}
