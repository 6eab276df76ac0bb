# SPDX-License-Identifier: BSD-3-Clause
"""Several hosts on this machine, for benchmarks of what goes between hosts.

A host is a set of namespaces with a name, an address, processes, a boot id and a
/dev/shm of its own. All hosts are on one switch, so that programs on two of them
have only the network in common, and the disk. Each is kept by a shell that waits
for a pipe from this process to close: however this process ends, the kernel ends
what runs on the hosts and removes their namespaces.

Failure: Missing, if this machine does not permit namespaces or lacks a program.
"""
import contextlib
import os
import pathlib
import shutil
import subprocess
import uuid
from typing import Any

from lib.gluster import Missing, run

NET = "10.231.8"
SPACES = ("--net", "--uts", "--ipc", "--mount", "--pid")
# $1 name, $2 file with its boot id, $3 file with all addresses. In the machine's
# /proc the shell sees the number that others know it by.
BOOT = r"""read -r pid rest </proc/self/stat &&
mount -t proc proc /proc &&
mount -t tmpfs -o mode=1777 tmpfs /dev/shm &&
mount --bind "$2" /proc/sys/kernel/random/boot_id &&
mount --bind "$3" /etc/hosts &&
hostname "$1" && ip link set lo up && echo "$pid" && read -r _"""


class Host:
    def __init__(self, name: str, address: str, work: pathlib.Path) -> None:
        self.name, self.address, self.work = name, address, work
        self.start()

    def start(self) -> None:
        boot = self.work / f"{self.name}.boot"
        boot.write_text(f"{uuid.uuid4()}\n")
        self.keeper = subprocess.Popen(
            ["unshare", *SPACES, "--fork", "--kill-child", "sh", "-c", BOOT,
             "sh", self.name, str(boot), str(self.work / "hosts")], text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        assert self.keeper.stdout and self.keeper.stderr
        self.pid = self.keeper.stdout.readline().strip()
        if not self.pid:
            said = self.keeper.stderr.read().strip()
            self.stop()
            raise Missing(f"no namespaces here: {said}")

    def mac(self) -> str:
        """Its card has the same address after each boot."""
        return "02:00:" + ":".join(f"{int(part):02x}" for part in self.address.split("."))

    def words(self, *command: object) -> list[str]:
        """The command as the machine starts it on this host."""
        return ["nsenter", "-t", self.pid, *SPACES, *map(str, command)]

    def run(self, *command: object, **how: Any) -> str:
        return run(*self.words(*command), **how)

    def seconds(self) -> float:
        """Processor time of the processes that run here."""
        ticks = 0
        for line in self.run("sh", "-c", "cat /proc/[0-9]*/stat",
                             check=False).splitlines():
            ticks += sum(map(int, line.rpartition(")")[2].split()[11:13]))
        return ticks / os.sysconf("SC_CLK_TCK")

    def stop(self) -> None:
        assert self.keeper.stdin
        with contextlib.suppress(BrokenPipeError):
            self.keeper.stdin.close()
        self.keeper.wait(30)


class Hosts:
    """Hosts h1, h2, ... on a switch, from which mpirun starts their ranks."""

    def __init__(self, count: int, work: pathlib.Path) -> None:
        for program in ("ip", "nsenter", "unshare"):
            if not shutil.which(program):
                raise Missing(f"{program} is not installed")
        self.work = work
        addresses = {f"h{i}": f"{NET}.{i}" for i in range(1, count + 1)}
        (work / "hosts").write_text("127.0.0.1 localhost\n" + "".join(
            f"{address} {name}\n" for name, address in addresses.items()))
        self.all: list[Host] = []
        try:
            self.switch = self.add("switch", f"{NET}.254")
            # Else it takes that of a port, and changes it when a host crashes.
            self.switch.run("ip", "link", "add", "eth0", "address", self.switch.mac(),
                            "type", "bridge")
            self.connect(self.switch)
            for name, address in addresses.items():
                self.add(name, address)
                self.plug_in(self.all[-1])
        except RuntimeError as error:
            self.stop()
            raise Missing(str(error)) from error
        except BaseException:
            self.stop()
            raise
        self.agent = work / "agent"
        self.write_agent()

    def write_agent(self) -> None:
        self.agent.write_text(
            "host=$1\nshift\ncase $host in\n" + "".join(
                f"{host.name}|{host.address}) pid={host.pid} ;;\n"
                for host in self.all) +
            f'esac\nexec nsenter -t "$pid" {" ".join(SPACES)} sh -c "$*"\n')

    def __getitem__(self, i: int) -> Host:
        """Host i + 1."""
        return self.all[i + 1]

    def add(self, name: str, address: str) -> Host:
        self.all.append(Host(name, address, self.work))
        return self.all[-1]

    @staticmethod
    def connect(host: Host) -> None:
        host.run("ip", "addr", "add", f"{host.address}/24", "dev", "eth0")
        host.run("ip", "link", "set", "eth0", "up")

    def add_link(self, host: Host, port: str, card: str) -> None:
        run("nsenter", "-t", self.switch.pid, "--net", "ip", "link", "add",
            port, "type", "veth", "peer", "name", card, "address", host.mac(),
            "netns", host.pid)
        self.switch.run("ip", "link", "set", port, "master", card, "up")

    def plug_in(self, host: Host) -> None:
        self.add_link(host, host.name, "eth0")
        self.connect(host)

    def cable(self, host: Host, is_in: bool) -> None:
        self.switch.run("ip", "link", "set", host.name, "up" if is_in else "down")

    def crash(self, host: Host) -> None:
        """Power and memory are lost. Nobody hears of it."""
        self.switch.run("ip", "link", "del", host.name)
        host.stop()

    def boot(self, host: Host) -> None:
        """After a crash."""
        host.start()
        self.plug_in(host)
        self.write_agent()

    def mpirun(self, hosts: list[Host], ranks: int) -> list[str]:
        """@return the begin of a command: mpirun for so many ranks, in turn on each
        of these hosts."""
        return ["nsenter", "-t", self.switch.pid, "--net",
                os.environ.get("MPIRUN", "mpirun"),
                "--mca", "plm_rsh_agent", f"sh {self.agent}",
                "--host", ",".join(f"{host.name}:{-(-ranks // len(hosts))}"
                                   for host in hosts), "--map-by", "node"]

    def stop(self) -> None:
        for host in self.all:
            host.stop()
        self.all = []
