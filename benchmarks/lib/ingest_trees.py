# SPDX-License-Identifier: BSD-3-Clause
"""The loads of benchmarks/ingest that copy, link and remove trees.

Processor time is that of the command and the servers. Each command begins when the
servers have come to rest. Copies are compared with their source.
"""
import argparse
import pathlib
import random
import resource
import time
from typing import Iterator

from lib.cluster_hosts import ClusterHosts
from lib.gluster import run

SMALL = 4096
IN_DIRECTORY = 200
REST_SECONDS = 0.2
Step = tuple[str, list[object]]


def write_files(top: pathlib.Path, count: int, size: int, seed: int) -> None:
    noise = random.Random(seed).randbytes(min(size, 1 << 20))
    for number in range(count):
        path = top / str(number // IN_DIRECTORY) / f"{number}.bin"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes((number.to_bytes(8, "little") + noise[8:]) * (size // len(noise)))


class Bench:
    def __init__(self, args: argparse.Namespace, cluster: ClusterHosts) -> None:
        self.args, self.cluster = args, cluster
        self.client, self.shared = cluster.hosts[2], cluster.hosts.work
        self.work = cluster.root.with_suffix(".local")
        self.work.mkdir()

    def source(self, count: int, size: int) -> pathlib.Path:
        top = self.shared / f"{count}x{size}"
        if not top.exists():
            write_files(top, count, size, 1)
        return top

    def capstan(self, name: object, *words: object) -> str:
        return self.client.run(self.cluster.tool, name, "--root", self.cluster.root, *words)

    def servers_seconds(self) -> float:
        return sum(host.seconds() for host in self.cluster.servers)

    def rest(self) -> float:
        """@return the servers' processor time so far."""
        deadline, now = time.monotonic() + self.args.rest, self.servers_seconds()
        while time.monotonic() < deadline:
            time.sleep(REST_SECONDS)
            before, now = now, self.servers_seconds()
            if now - before < REST_SECONDS / 10:
                break
        run("sync", "-f", self.work)
        return self.servers_seconds()

    def measure(self, row: str, words: list[object]) -> Iterator[tuple[str, float]]:
        servers = self.rest()
        before, start = resource.getrusage(resource.RUSAGE_CHILDREN), time.monotonic()
        self.capstan(*words)
        seconds, after = time.monotonic() - start, resource.getrusage(resource.RUSAGE_CHILDREN)
        own = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        yield f"{row}, s", seconds
        yield f"{row}, processor s", own + self.servers_seconds() - servers

    def compare(self, source: pathlib.Path, path: str) -> None:
        back = self.work / path.replace("/", "-")
        self.capstan("get", "-r", path, back)
        run("diff", "-r", source, back)


def part_many(bench: Bench) -> Iterator[Step]:
    source = bench.source(bench.args.files, SMALL)
    yield "put -r", ["put", "-r", source, "/put"]
    yield "sync", ["sync", source, "capstan:/sync"]
    yield "clone", ["clone", "/sync", "/clone"]
    for path in "/put", "/clone":
        bench.compare(source / "0", f"{path}/0")
    yield "rm -r of the clone", ["rm", "-r", "/clone"]
    yield "rm -r", ["rm", "-r", "/put"]


def part_kinds(bench: Bench) -> Iterator[Step]:
    count, size = bench.args.files // 10, bench.args.mib << 20
    for kind, files, each in ("small", count, SMALL), ("large", 1, size):
        top = bench.work / kind
        source, out = top / "source", top / "out"
        write_files(source, files, each, 1)
        out.mkdir()
        bench.capstan("mkdir", "-p", f"/{kind}/put", f"/{kind}/cp")
        for seed, how in (2, ""), (3, ", over existing"):
            write_files(source, files, each, seed)
            for row, words in (
                    ("put", ["put", "-r", source, f"/{kind}/put"]),
                    ("get", ["get", "-r", f"/{kind}/put/source", out]),
                    ("cp", ["cp", "-r", f"capstan:/{kind}/put/source", f"capstan:/{kind}/cp"]),
                    ("sync in", ["sync", source, f"capstan:/{kind}/sync"]),
                    ("sync out", ["sync", f"capstan:/{kind}/sync", out / "sync"])):
                yield f"{kind}: {row}{how}", words
        run("diff", "-r", source, out / "source")
        run("diff", "-r", source, out / "sync")
        bench.compare(source, f"/{kind}/cp/source")
    source = bench.work / "small/source"
    yield "small: sync in, unchanged", ["sync", source, "capstan:/small/sync"]
    yield "small: pack", ["pack", source, "capstan:/pack"]


PARTS = {"many": part_many, "kinds": part_kinds}


def figures(part: str, bench: Bench) -> Iterator[tuple[str, float]]:
    for row, words in PARTS[part](bench):
        yield from bench.measure(row, words)
