# SPDX-License-Identifier: BSD-3-Clause
"""GlusterFS on the hosts of benchmarks/lib/hosts.py, without its management daemon:
each process has a volume file.

Failure: Missing, with what there is not or why it does not mount.
"""
import pathlib
import shutil
import time
from typing import Iterable, Mapping, Sequence

from lib.gluster import Missing
from lib.hosts import Host

# A volume as GlusterFS's own daemon makes it, with what has a part in data and
# names: each translator stands on those before it.
BRICK: dict[str, list[str]] = {"storage/posix": ["directory {directory}",
                                                 "fips-mode-rchecksum on"],
         "features/access-control": [], "features/locks": [],
         "features/upcall": [], "performance/io-threads": [],
         "features/marker": [],
         "features/index": ["index-base {directory}/.glusterfs/indices",
                            "xattrop-dirty-watchlist trusted.afr.dirty",
                            "xattrop-pending-watchlist trusted.afr."],
         "debug/io-stats": [],
         "protocol/server": ["transport-type tcp",
                             "transport.socket.listen-port {port}",
                             "auth.addr.io-stats.allow *"]}
BRICK_CLIENT = ["transport-type tcp", "remote-host {address}",
                "remote-port {port}", "remote-subvolume io-stats"]
CLIENT = ["cluster/distribute", "features/utime", "performance/write-behind",
          "performance/open-behind", "performance/quick-read",
          "performance/md-cache", "performance/io-threads", "debug/io-stats"]
# The daemon leaves it out of clients of replicated volumes, which it slows down.
ONE_COPY = "performance/io-threads"

# Its host, name, and the values in its volume file.
Brick = tuple[Host, str, Mapping[str, object]]


def translator(name: str, kind: str, options: Iterable[str], below: Sequence[str],
               values: Mapping[str, object]) -> str:
    """A part of a volume file."""
    lines = [f"volume {name}", f"  type {kind}",
             *(f"  option {option.format(**values)}" for option in options)]
    if below:
        lines.append(f"  subvolumes {' '.join(below)}")
    return "\n".join([*lines, "end-volume", ""])


def stack(kinds: Mapping[str, Iterable[str]], below: Sequence[str],
          values: Mapping[str, object]) -> str:
    """Translators one on the other. @return their volume file."""
    text = ""
    for kind, options in kinds.items():
        name = kind.partition("/")[2]
        text += translator(name, kind, options, below, values)
        below = [name]
    return text


class GlusterHosts:
    """A volume whose bricks lie in the memory of some hosts, mounted on others."""
    port = 49152  # of the first brick of a volume; the next volume has others
    ports = 100
    disk = pathlib.Path("/dev/shm")  # where each host has its bricks

    def __init__(self, servers: list[Host], clients: list[Host], bricks: int,
                 work: pathlib.Path, copies: int = 1) -> None:
        """@param bricks  that differ; each has so many copies on other hosts."""
        if not shutil.which("glusterfsd"):
            raise Missing("package glusterfs-server is not installed")
        self.client = clients[0]
        self.work = work / f"gluster{copies}"
        self.top = self.work / "mount"
        self.top.mkdir(parents=True)
        self.bricks: list[Brick] = []
        self.same: list[list[str]] = []  # the clients of each brick's copies
        self.text = ""  # of all clients
        for i in range(bricks):
            self.same.append([])
            for k in range(copies):
                name = f"brick{copies}-{i}-{k}"
                host = servers[(i + k) % len(servers)]
                values = {"address": host.address,
                          "port": self.port + copies * self.ports + i * copies + k,
                          "directory": self.disk / name}
                self.bricks.append((host, name, values))
                self.start_brick(*self.bricks[-1])
                self.same[-1].append(f"client{i}-{k}")
                self.text += translator(self.same[-1][-1], "protocol/client",
                                        BRICK_CLIENT, [], values)
        text, below = self.united()
        kinds = [kind for kind in CLIENT if copies == 1 or kind != ONE_COPY]
        text += stack(dict.fromkeys(kinds, ()), below, {})
        volume = self.work / "client.vol"
        volume.write_text(text)
        for host in clients:
            self.mount(host, volume)

    def united(self, *options: str) -> tuple[str, list[str]]:
        """@param options  of each translator that writes to all copies.
        @return a volume file up to these, and their names."""
        if all(len(same) == 1 for same in self.same):
            return self.text, [same[0] for same in self.same]
        text, names = self.text, []
        for i, same in enumerate(self.same):
            names.append(f"replicate{i}")
            text += translator(names[-1], "cluster/replicate", [
                f"afr-pending-xattr {','.join(same)}", "granular-entry-heal on",
                *options], same, {})
        return text, names

    def start_brick(self, host: Host, name: str,
                    values: Mapping[str, object]) -> None:
        volume = self.work / f"{name}.vol"
        volume.write_text(stack(BRICK, [], values))
        host.run("mkdir", "-p", f"{values['directory']}/.glusterfs/indices")
        host.run("glusterfsd", "-f", volume, "-l", self.work / f"{name}.log",
                 "-p", self.work / f"{name}.pid")

    def mount(self, host: Host, volume: pathlib.Path) -> None:
        """The kernel keeps no page of it, as little as of other hosts' files."""
        log = self.work / f"{host.name}.log"
        host.run("glusterfs", "-f", volume, "-l", log, "--direct-io-mode=enable",
                 self.top)
        deadline = time.monotonic() + 60
        while host.run("stat", "-f", "-c", "%T", self.top,
                       check=False).strip() != "fuseblk":
            if time.monotonic() > deadline:
                raise Missing(f"GlusterFS does not mount: {log.read_text()[-500:]}")
            time.sleep(0.1)
