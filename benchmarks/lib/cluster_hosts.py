# SPDX-License-Identifier: BSD-3-Clause
"""A cluster that `capstan up` starts on hosts of benchmarks/lib/hosts.py.

Targets lie in the memory of their host, or on the disk that all hosts share. The
cluster file is on that disk in any case, where ranks of other hosts find it.
"""
import json
import pathlib
from typing import Any

from lib.gluster import run
from lib.hosts import Host, Hosts

# Environment of ranks, and the file that they share.
Way = tuple[dict[str, str], str]


class ClusterHosts:
    def __init__(self, build: pathlib.Path, hosts: Hosts, servers: list[Host],
                 root: pathlib.Path, is_in_memory: bool = True) -> None:
        self.tool = build / "src/tools/capstan"
        self.hosts, self.servers, self.root = hosts, servers, root
        self.is_in_memory = is_in_memory
        root.mkdir()
        for host in servers if is_in_memory else []:
            self.add_memory(host)

    def add_memory(self, host: Host) -> None:
        host.run("mount", "-t", "tmpfs", "tmpfs", self.root)

    def capstan(self, command: str, *words: object, check: bool = True) -> str:
        """From a machine beside the hosts. No user's default is changed, and the servers
        get no higher priority than a peer's."""
        return run("nsenter", "-t", self.hosts.switch.pid, "--net",
                   "setpriv", "--bounding-set=-sys_nice", "env",
                   f"HOME={self.root.parent}", self.tool, command, "--root",
                   self.root, *words, check=check)

    def up(self, *words: object) -> None:
        """Start it, or change it. @param words  options beside the hosts."""
        self.capstan("up", "--hosts", ",".join(host.address for host in self.servers),
                     "--agent", f"sh {self.hosts.agent}", *words)

    def targets(self) -> list[dict[str, Any]]:
        """@return the counters of each target that answers."""
        found: list[dict[str, Any]] = json.loads(
            self.capstan("status", "--json", check=False))["targets"]
        return [target for target in found if "copies" in target]

    def env(self) -> dict[str, str]:
        said = run("bash", "-c", f'eval "$("{self.tool}" env --root '
                   f'"{self.root}")"; env -0')
        return dict(item.split("=", 1) for item in said.split("\0") if "=" in item)

    def ways(self) -> dict[str, Way]:
        return {"": (self.env(), "capstan:/peers")}

    def remove(self, path: str) -> None:
        self.capstan("rm", path.partition(":")[2])

    def stop(self) -> None:
        self.capstan("down", "--purge", check=False)
        for host in self.servers if self.is_in_memory else []:
            host.run("umount", "-l", self.root, check=False)
