# SPDX-License-Identifier: BSD-3-Clause
"""Keep every core busy with a computing process, as a training does.

Prints the processes' ids with commas, and ends them after a line of input. Programs that find the
ids in the variable BUSY_PIDS count by lost_ms() how much processor time their jobs take from them.
"""
import os
import signal
import sys
import time


def lost_ms(pids: str) -> float:
    """The time that these processes did not run, since an arbitrary moment."""
    clocks = [~int(pid) << 3 | 2 for pid in pids.split(",") if pid]  # clock_getcpuclockid(3)
    return 1000 * sum(time.monotonic() - time.clock_gettime(clock) for clock in clocks)


def start(core: int) -> int:
    parent = os.getpid()
    if pid := os.fork():
        os.sched_setaffinity(pid, [core])
        return pid
    while os.getppid() == parent:
        sum(range(100_000))
    os._exit(0)


def main() -> None:
    children = [start(core) for core in os.sched_getaffinity(0)]
    print(*children, sep=",", flush=True)
    sys.stdin.readline()
    for pid in children:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


if __name__ == "__main__":
    main()
