# SPDX-License-Identifier: BSD-3-Clause
"""Capstan and GlusterFS with two copies of everything, for benchmarks/failover: three
hosts of benchmarks/hosts.py have the copies in their memory, others a mount.

Failure: Missing, if this machine lacks what a side needs; RuntimeError, if a command
of it fails.
"""
import os
import pathlib
import sys

from cluster_hosts import ClusterHosts, Way
from gluster_hosts import GlusterHosts, stack
from hosts import Host, Hosts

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
                 clients: list[Host], work: pathlib.Path) -> None:
        self.cluster = ClusterHosts(build, hosts, servers, work / "capstan")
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
        self.cluster.up("--copies", COPIES)

    def kill(self, host: Host) -> None:
        """The server's processes."""
        host.run("sh", "-c", f"kill -9 $(cat {self.cluster.root}/s*.pid)")

    def restart(self, _: Host) -> None:
        """What the host's init system would start."""
        self.up()

    def replace(self, host: Host) -> None:
        """The host has lost everything, and is back."""
        self.cluster.add_memory(host)
        self.up()

    def is_whole(self) -> bool:
        targets = self.cluster.targets()
        return len(targets) == len(self.cluster.servers) and all(
            target["copies_in_sync"] == target["copies"] for target in targets)


class Gluster(GlusterHosts):
    """A self-heal daemon on each host, with a volume file as GlusterFS's management
    daemon writes it. It looks for work when a brick comes back, and every 10 minutes."""
    healer = ("iam-self-heal-daemon yes", "self-heal-daemon on", "data-self-heal on",
              "metadata-self-heal on", "entry-self-heal on")

    def __init__(self, servers: list[Host], clients: list[Host],
                 work: pathlib.Path) -> None:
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

    def kill(self, host: Host) -> None:
        """The processes of its bricks, and the healer."""
        names = [name for where, name, _ in self.bricks if where is host]
        files = [str(self.work / f"{name}.pid")
                 for name in (*names, f"healer.{host.name}")]
        host.run("sh", "-c", f"kill -9 $(cat {' '.join(files)})")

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
