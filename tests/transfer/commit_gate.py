# SPDX-License-Identifier: BSD-3-Clause
"""The other end of commit_gate.c: lets an export's calls pass one by one, and kills its nodes.

The working directory has gate.so, the directory `repository`, and the commands' `log`.
"""
from __future__ import annotations

import contextlib
import os
import random
import select
import signal
import socket
import struct
import subprocess
import time
from pathlib import Path
from typing import Callable, NamedTuple

HERE = Path.cwd()
LOG = HERE / "log"
PATIENCE_SEC = 200
FIRST_NODE = "first"


class Death(Exception):
    """The node dies now."""


class Unflushed(NamedTuple):
    node: str
    fd: int  # the model's own
    offset: int
    old: bytes
    old_size: int


class Gate:
    """The gate for the processes of one job."""

    def __init__(self, rng: random.Random) -> None:
        self.rng, self.name = rng, f"capstan-gate-{os.getpid()}-{time.monotonic_ns()}"
        self.listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.listener.bind(f"\0{self.name}".ljust(108, "\0"))
        self.listener.listen(200)
        self.processes: dict[int, tuple[str, int]] = {}  # by pid: the node, and a pidfd
        self.unflushed: list[Unflushed] = []
        self.steps: list[str] = []
        self.refused: tuple[str, ...] = ()  # calls that begin so fail at a quota

    def start(self, *words: str, stdin: int = subprocess.DEVNULL) -> subprocess.Popen[bytes]:
        with LOG.open("a") as log:
            print("$", *words, file=log, flush=True)
            process = subprocess.Popen(words, stdin=stdin, stdout=log, stderr=log, env={
                **os.environ, "LD_PRELOAD": str(HERE / "gate.so"), "GATE": self.name,
                "GATE_NODE": FIRST_NODE, "GATE_TOP": str(HERE / "repository")})
        self.know(process.pid, FIRST_NODE)
        return process

    def know(self, pid: int, node: str) -> None:
        if pid not in self.processes:
            self.processes[pid] = node, os.pidfd_open(pid)

    def has_ended(self, pid: int, wait_sec: float = 0) -> bool:
        return bool(select.select([self.processes[pid][1]], [], [], wait_sec)[0])

    def step(self, wait_sec: float, before: Callable[[str, str], None]) -> None:
        """Let one call pass, if one comes. `before` gets its node and name."""
        if not select.select([self.listener], [], [], wait_sec)[0]:
            return
        with self.listener.accept()[0] as caller, contextlib.suppress(BrokenPipeError):
            pid, = struct.unpack("i", caller.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 4))
            line = caller.recv(200).decode()
            if not line or (pid in self.processes and self.has_ended(pid)):
                return
            node, call, *numbers = line.split()
            self.know(pid, node)
            before(node, call)
            if call.startswith(self.refused):
                self.steps.append(f"{call}:refused")
                caller.send(b"q")
            elif not self.has_ended(pid):
                self.steps.append(call)
                self.note(node, call, f"/proc/{pid}/fd/{numbers[0]}", *map(int, numbers[1:]))
                caller.send(b"y")

    def note(self, node: str, call: str, file: str, offset: int, length: int) -> None:
        if call == "write":
            fd = os.open(file, os.O_RDWR)
            old = os.pread(fd, length, offset).ljust(length, b"\0")
            self.unflushed.append(Unflushed(node, fd, offset, old, os.fstat(fd).st_size))
        elif call in ("fsync", "fdatasync", "syncfs"):
            for write in self.writes_of(node):
                if call == "syncfs" or os.path.samestat(os.fstat(write.fd), os.stat(file)):
                    self.forget(write)

    def writes_of(self, node: str | None) -> list[Unflushed]:
        return [write for write in self.unflushed if node in (None, write.node)]

    def forget(self, write: Unflushed) -> None:
        self.unflushed.remove(write)
        os.close(write.fd)

    def kill(self, node: str | None) -> None:
        """A node dies, or all do. Most of their unflushed bytes are lost."""
        for pid, (its_node, pidfd) in self.processes.items():
            if node in (None, its_node):
                with contextlib.suppress(ProcessLookupError):
                    signal.pidfd_send_signal(pidfd, signal.SIGKILL)
                assert self.has_ended(pid, PATIENCE_SEC)
        for write in reversed(self.writes_of(node)):
            info = os.fstat(write.fd)
            if self.rng.random() < 0.8:
                os.pwrite(write.fd, write.old[:max(info.st_size - write.offset, 0)], write.offset)
                if write.old_size < info.st_size == write.offset + len(write.old) and \
                        self.rng.random() < 0.5:
                    os.ftruncate(write.fd, write.old_size)
                os.utime(write.fd, ns=(info.st_atime_ns, info.st_mtime_ns))
            self.forget(write)

    def close(self) -> None:
        self.kill(None)
        self.listener.close()
        for _, pidfd in self.processes.values():
            os.close(pidfd)
