# SPDX-License-Identifier: BSD-3-Clause
"""For test_keeper.sh: keeper_block.py MOUNT OTHER_MOUNT DAEMON_PID READY.

Stops the daemon at a moment at which one of its threads waits in the kernel for a write-back, and
makes READY. Ends when a daemon has served that.
"""
from __future__ import annotations

import fcntl
import mmap
import os
import pathlib
import signal
import sys
import time

here, there = (pathlib.Path(mount, f"blocked{os.getpid()}") for mount in sys.argv[1:3])
daemon, ready, SIZE = int(sys.argv[3]), pathlib.Path(sys.argv[4]), 4 << 20


def states() -> set[str]:
    found = set()
    for status in pathlib.Path(f"/proc/{daemon}/task").glob("*/status"):
        try:
            found.add(status.read_text().split("State:\t")[1][0])
        except OSError:
            pass  # the thread has ended
    return found


def catch() -> None:
    while True:
        time.sleep(0.01)
        os.kill(daemon, signal.SIGSTOP)
        time.sleep(0.05)
        if states() == {"T", "D"}:
            ready.touch()
            return
        os.kill(daemon, signal.SIGCONT)


here.write_bytes(bytes(SIZE))
if os.fork() == 0:
    catch()
    os._exit(0)
with here.open("r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
    turn = 0
    while not ready.exists():
        turn = turn % 255 + 1
        fcntl.flock(file, fcntl.LOCK_EX)
        pages[:] = bytes([turn]) * SIZE
        fcntl.flock(file, fcntl.LOCK_UN)
    assert there.read_bytes() == bytes([turn]) * SIZE
