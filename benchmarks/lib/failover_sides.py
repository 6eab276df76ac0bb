# SPDX-License-Identifier: BSD-3-Clause
"""Capstan and GlusterFS with two copies of everything, for benchmarks/failover: three
hosts of benchmarks/lib/hosts.py have the copies on a disk each, others a mount.

Failure: Missing, if this machine lacks what a side needs; RuntimeError, if a command
of it fails.
"""
import os
import pathlib
import re
import sys
from unittest import mock

from lib import failover_disk, failover_gray
from lib.cluster_hosts import ClusterHosts, Way
from lib.gluster_hosts import GlusterHosts, stack
from lib.hosts import Host, Hosts

COPIES = 2
CHANGE = """import os, sys
os.chdir(sys.argv[1])
os.mkdir("new")
os.rmdir("new")
os.setxattr(".", "trusted.new", b"new")
os.removexattr(".", "trusted.new")"""


class Capstan:
    """Each host also has a member of the etcd in which the servers agree."""

    def __init__(self, build: pathlib.Path, hosts: Hosts, servers: list[Host],
                 clients: list[Host], work: pathlib.Path, fault: str) -> None:
        self.disk = work / "capstan"
        self.cluster = ClusterHosts(build, hosts, servers, self.disk, is_in_memory=False)
        for host in servers:
            failover_disk.insert(host, self.disk)
            if fault in failover_gray.DELAYS_MS:
                failover_gray.insert_paced(hosts, host, self.disk / host.name.replace("h", "s"))
        if fault == "card":
            failover_gray.add_cards(hosts)
        with mock.patch.dict(os.environ, CAPSTAN_CARDS="eth0,eth1"):  # hosts are given by address
            self.up()
        self.top = work / "capstan-mount"
        self.top.mkdir()
        for host in clients:
            host.run("env", f"HOME={work}", self.cluster.tool, "mount", "--root",
                     self.cluster.root, "--log", work / f"capstan.{host.name}",
                     self.top)

    def way(self) -> Way:
        return self.cluster.env(), "capstan:/shared"

    def up(self) -> None:
        self.cluster.up("--copies", COPIES, "--targets", 1)

    def daemons(self, host: Host) -> list[str]:
        """@return the pids of the server and of the member of etcd."""
        return host.run("sh", "-c", 'cat "$1"/*.pid', "sh", self.disk).split()

    def restart(self, _: Host) -> None:
        """What the host's init system would start."""
        self.up()

    def replace(self, _: Host) -> None:
        """Its disk is empty, and nothing runs there."""
        self.up()

    def is_whole(self) -> bool:
        targets = self.cluster.targets()
        return len(targets) == len(self.cluster.servers) and all(
            target["copies_in_sync"] == target["copies"] for target in targets)

    def confirm(self, fault: str) -> None:
        """Fail unless the cluster has noticed a half-broken part."""
        said = self.cluster.capstan("status", check=False) if fault == "card" else "".join(
            host.run("sh", "-c", 'cat "$1"/s?.log', "sh", self.disk)
            for host in self.cluster.servers)
        if not re.search(failover_gray.SIGNS[fault], said):
            raise RuntimeError(f"the fault '{fault}' has shown no effect: {said}")

    def check(self) -> None:
        """Names and bytes are right, and equal on both copies."""
        self.cluster.capstan("fsck")
        said = self.cluster.capstan("scrub", "--quiet")
        if "mended" in said:
            raise RuntimeError(f"copies differ: {said}")


class Gluster(GlusterHosts):
    """A self-heal daemon on each host, with a volume file as GlusterFS's management
    daemon writes it. It looks for work when a brick comes back, and then every 5 s:
    by default what its first look has missed would wait for 10 minutes."""
    disk = pathlib.Path("/dev/shm/disk")
    healer = ("iam-self-heal-daemon yes", "self-heal-daemon on", "data-self-heal on",
              "metadata-self-heal on", "entry-self-heal on", "heal-timeout 5")

    def __init__(self, servers: list[Host], clients: list[Host],
                 work: pathlib.Path) -> None:
        for host in servers:
            failover_disk.insert(host, self.disk)
        super().__init__(servers, clients, len(servers), work, COPIES)
        text, below = self.united(*self.healer)
        (self.work / "healer.vol").write_text(
            text + stack({"debug/io-stats": ()}, below, {}))
        for host in servers:
            self.start_healer(host)

    def way(self) -> Way:
        return dict(os.environ, OMPI_MCA_io="romio321"), f"{self.top}/shared"

    def start_healer(self, host: Host) -> None:
        host.run("glusterfs", "-f", self.work / "healer.vol", "-l",
                 self.work / f"healer.{host.name}.log", "-p",
                 self.work / f"healer.{host.name}.pid")

    def daemons(self, host: Host) -> list[str]:
        """@return the pids of its bricks and of the healer."""
        names = [name for where, name, _ in self.bricks if where is host]
        return [(self.work / f"{name}.pid").read_text().strip()
                for name in (*names, f"healer.{host.name}")]

    def restart(self, host: Host) -> None:
        for brick in self.bricks:
            if brick[0] is host:
                self.start_brick(*brick)
        self.start_healer(host)

    def replace(self, host: Host) -> None:
        """Its documentation has the top directory changed while a brick is missing:
        so the others know that the new one lacks everything."""
        self.client.run(sys.executable, "-c", CHANGE, self.top)
        self.restart(host)

    def is_whole(self) -> bool:
        """No brick notes that another one lacks something."""
        return not any(
            host.run("sh", "-c", f"ls {values['directory']}/.glusterfs/indices/xattrop"
                     " | grep -v ^xattrop-", check=False)
            for host, _, values in self.bricks)

    def check(self) -> None:
        """It has no command that compares copies."""
