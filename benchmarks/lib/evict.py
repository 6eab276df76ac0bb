# SPDX-License-Identifier: BSD-3-Clause
"""evict.py DIRECTORY: drop its files from the page cache, four times a second until stdin ends.

Files that were written in the last second stay, so that this starts no write-back."""
import contextlib
import os
import select
import sys
import time


def evict(path: str) -> None:
    with contextlib.suppress(OSError):
        status = os.stat(path)
        if status.st_size > 8192 and status.st_mtime < time.time() - 1:
            with open(path, "rb", buffering=0) as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def main() -> None:
    while True:
        paths = [os.path.join(at, name) for at, _, names in os.walk(sys.argv[1]) for name in names]
        for _ in range(8):
            for path in paths:
                evict(path)
            if select.select([sys.stdin], [], [], 0.25)[0]:
                return


if __name__ == "__main__":
    main()
