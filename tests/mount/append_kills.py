# SPDX-License-Identifier: BSD-3-Clause
"""Append from each mount to each log, until STOP exists and so many lines are written; count them.

An append may fail only with ESTALE, if a slow machine has let its lock get lost.

Usage: append_kills.py LINES STOP MOUNT...
"""
import errno
import itertools
import os
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

LOGS = ("numbered", "equal")


def append(path: str, writer: int, least: int, stop: str) -> tuple[list[bytes], list[bytes]]:
    """Return the lines whose write has succeeded, and the others."""
    written: list[bytes] = []
    failed: list[bytes] = []
    fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    for n in itertools.count():
        if n >= least and os.path.exists(stop):
            break
        # Lines of 32 bytes never cross a stripe, so a failed one is whole or missing.
        line = b"%31s\n" % (b"done" if path.endswith("equal") else b"%d %d" % (writer, n))
        try:
            assert os.write(fd, line) == len(line)
            written.append(line)
        except OSError as error:
            assert error.errno == errno.ESTALE, error
            failed.append(line)
    os.close(fd)
    return written, failed


def main(lines: str, stop: str, *mounts: str) -> None:
    least = -(-int(lines) // (len(LOGS) * len(mounts)))
    with ThreadPoolExecutor(len(LOGS) * len(mounts)) as pool:
        runs = {log: [pool.submit(append, f"{mount}/{log}", writer, least, stop)
                      for writer, mount in enumerate(mounts)] for log in LOGS}
    for log in LOGS:
        written, failed = (Counter(line for run in runs[log] for line in run.result()[i])
                           for i in (0, 1))
        found = Counter(Path(mounts[0], log).read_bytes().splitlines(keepends=True))
        lost, doubled = (written - found).total(), (found - written - failed).total()
        print(f"{log}: {written.total()} lines, {failed.total()} failed, "
              f"{lost} lost, {doubled} doubled")
        assert lost == doubled == 0


main(*sys.argv[1:])
