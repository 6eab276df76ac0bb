# SPDX-License-Identifier: BSD-3-Clause
"""benchmarks/peers between hosts: ranks on two hosts of benchmarks/lib/hosts.py, the
storage in the memory of two others, GlusterFS beside Capstan, and one stream of
plain TCP.

Each row is written to new files by one launch, written and compared by a second,
and read by a third. The processor time of a launch, without its start (that of a launch with one
transfer), is divided by the bytes that it moved. What the kernel does for the
network it does in the time of whichever process it interrupts.
"""
import argparse
import contextlib
import json
import os
import pathlib
import re
import shutil
import sys
from typing import Callable, Iterator, Mapping, Optional, Sequence, Union

from lib.cluster_hosts import ClusterHosts, Way
from lib.gluster import Missing
from lib.gluster_hosts import GlusterHosts
from lib.hosts import Host, Hosts
from lib.peers_load import LARGE, ROWS, VERBS, Figure, rotated, run_pass, speed_key
from lib.ranks import launch

GIB = 1 << 30
SIDE = 2  # hosts with servers, and as many with ranks
# Runs $2... and leaves in $1 what `times` tells of it.
TIMED = '"$@"; rc=$?; times >"$0.$OMPI_COMM_WORLD_RANK"; exit $rc'


class Gluster(GlusterHosts):
    def remove(self, path: str) -> None:
        self.client.run("rm", path)

    def ways(self) -> dict[str, Way]:
        return {engine: (dict(os.environ, OMPI_MCA_io=component),
                         f"{self.top}/peers")
                for engine, component in (("ROMIO", "romio321"),
                                          ("OMPIO", "ompio"))}


class PlainTcp:
    """iperf3 between a host with ranks and one with servers. Every system permits
    reno, which paces no packets."""

    def __init__(self, server: Host, client: Host) -> None:
        if not shutil.which("iperf3"):
            raise Missing("iperf3 is not installed")
        self.server, self.client = server, client
        server.run("iperf3", "--server", "--daemon")

    def measure(self, seconds: int) -> Iterator[Figure]:
        """@return figures as of a row, for both verbs."""
        for verb in VERBS:
            words = ["--reverse"] if verb == "read" else []
            said = self.client.run("iperf3", "--client", self.server.address,
                                   "--congestion", "reno", "--json",
                                   "--time", seconds, *words)
            end = json.loads(said)["end"]
            speed = end["sum_received"]["bits_per_second"] / 8
            used = end["cpu_utilization_percent"]
            yield {f"{verb}_mib_s": speed / LARGE,
                   "servers_s_gib": used["remote_total"] / 100 * GIB / speed,
                   "ranks_s_gib": used["host_total"] / 100 * GIB / speed}


class BetweenHosts:
    """What is compared, and where."""
    verbs: Sequence[str] = VERBS

    def __init__(self, args: argparse.Namespace, work: pathlib.Path) -> None:
        self.args, self.work = args, work
        self.hosts = Hosts(2 * SIDE, work)
        self.servers = [self.hosts[i] for i in range(SIDE)]
        self.clients = [self.hosts[SIDE + i] for i in range(SIDE)]
        self.storages: dict[str, Union[ClusterHosts, Gluster]] = {}
        self.tcp: Optional[PlainTcp] = None
        self.nfiles = 0
        self.starts: dict[tuple[str, str], float] = {}

    def start(self) -> None:
        args = self.args
        if "automatic" in args.faces:
            self.storages["automatic"] = self.cluster("capstan")
        if "gluster" in args.faces:
            with self.part("GlusterFS"):
                self.storages["gluster"] = Gluster(
                    self.servers, self.clients, args.servers, self.work)
        with self.part("plain TCP"):
            self.tcp = PlainTcp(self.servers[0], self.clients[0])

    def cluster(self, name: str, *words: object) -> ClusterHosts:
        """@param words  more options of `capstan up`."""
        cluster = ClusterHosts(self.args.build, self.hosts, self.servers,
                               self.work / name)
        cluster.up("--targets", self.args.servers // SIDE, "--provider",
                   self.args.provider, "--auth", "none", *words)
        return cluster

    @staticmethod
    @contextlib.contextmanager
    def part(name: str) -> Iterator[None]:
        """One that may be left out."""
        try:
            yield
        except (Missing, RuntimeError) as cause:
            print(f"peers: without {name}: {cause}", file=sys.stderr)

    @staticmethod
    def used(hosts: list[Host]) -> float:
        return sum(host.seconds() for host in hosts)

    def ranks(self, env: Mapping[str, str],
              words: list[object]) -> tuple[str, float, float]:
        """Run ranks. @return what they say, seconds of servers and of ranks."""
        times = self.work / "times"
        servers, clients = self.used(self.servers), self.used(self.clients)
        said = launch(self.args.ranks, env, ["sh", "-c", TIMED, times, *words],
                      self.hosts.mpirun(self.clients, self.args.ranks))
        servers = self.used(self.servers) - servers
        clients = self.used(self.clients) - clients
        for file in self.work.glob("times.*"):
            own = re.findall(r"(\d+)m([\d.]+)s", file.read_text())[2:]
            clients += sum(int(m) * 60 + float(s) for m, s in own)
            file.unlink()
        return said, servers, clients

    def launch(self, way: Way, row: str, verb: str, count: int,
               repeats: int) -> tuple[list[float], float, float]:
        """@return speeds, seconds of servers and of ranks."""
        env, path = way
        used: list[float] = []

        def start(words: list[object]) -> str:
            said, servers, ranks = self.ranks(env, words)
            used.extend((servers, ranks))
            return said

        speeds = run_pass(self.args, start, row, path, count, verb, repeats)
        return speeds, used[0], used[1]

    def start_of(self, face: str, engine: str, way: Way) -> float:
        """Seconds of ranks that a launch takes whatever it moves."""
        key = (face, engine)
        if key not in self.starts:
            start = (way[0], f"{way[1]}-start")
            self.starts[key] = self.launch(start, "large", "write", 1, 1)[2]
        return self.starts[key]

    def count(self, _face: str, row: str) -> int:
        """@return transfers of a rank."""
        part: int = self.args.part
        return max(1, ROWS[row][2] // part)

    def measure_row(self, face: str, engine: str, way: Way,
                    row: str) -> Iterator[Figure]:
        """@return figures of each verb and repeat. Each file has a name of its own:
        a host may remember for a second what another one has removed."""
        self.nfiles += 1
        way = (way[0], f"{way[1]}{self.nfiles}")
        count, repeats = self.count(face, row), self.args.repeats
        gib = ROWS[row][1] * count * self.args.ranks * (repeats + 1) / GIB
        start = self.start_of(face, engine, way)
        for verb in reversed(self.verbs):
            if verb == "read":
                self.launch(way, row, "check", count, 1)
            elif row == "random":
                continue
            speeds, servers, ranks = self.launch(way, row, verb, count, repeats + 1)
            # The first repeat has the start of the libraries in it.
            for speed in speeds[1:]:
                yield {speed_key(row, verb): speed, "row": row, "face": face,
                       "engine": engine, "servers_s_gib": servers / gib,
                       "ranks_s_gib": max(0, ranks - start) / gib}
        if "read" in self.verbs:
            self.storages[face].remove(way[1])

    def measure(self, note: Callable[[int, str], None]) -> list[Figure]:
        figures = []
        for turn in range(self.args.turns):
            if self.tcp:
                figures += [{**found, "row": "tcp", "face": "tcp", "engine": "",
                             "turn": turn} for found in self.tcp.measure(1)]
            for row in self.args.rows:
                for face, storage in rotated(self.storages.items(), turn):
                    for engine, way in storage.ways().items():
                        figures += [{**found, "turn": turn} for found in
                                    self.measure_row(face, engine, way, row)]
                note(turn, row)
        return figures

    def stop(self) -> None:
        self.hosts.stop()
