# SPDX-License-Identifier: BSD-3-Clause
"""For test_keeper.sh: keeper_job.py MOUNT OTHER_MOUNT READY GO holds one of everything until GO."""
from __future__ import annotations

import concurrent.futures
import fcntl
import mmap
import os
import sys
import time

here, there = (f"{mount}/{os.getpid()}" for mount in sys.argv[1:3])
os.makedirs(f"{here}/from/moved")
os.stat(f"{here}/from/moved")
os.rename(f"{there}/from/moved", f"{there}/moved")  # the mount must give it an alias
os.chdir(f"{here}/moved")
names = {f"{number:0200}" for number in range(300)}
for name in names:
    os.symlink("text", name)
listing = os.scandir()
listed = [next(listing).name]

log, guard, gone, table, buffered = (open(f"../{name}", mode, 0) for name, mode in (
    ("log", "ab"), ("guard", "wb"), ("gone", "w+b"), ("table", "w+b"), ("buffered", "wb")))
log.write(b"before\n")
fcntl.flock(guard, fcntl.LOCK_EX)
gone.write(b"kept")
os.unlink("../gone")
table.truncate(4096)
pages = mmap.mmap(table.fileno(), 0)
pages[:4] = b"ours"
with open(f"{there}/table", "r+b", 0) as file:
    os.pwrite(file.fileno(), b"them", 4)
theirs = open(f"{there}/awaited", "wb")
fcntl.flock(theirs, fcntl.LOCK_EX)
waiter = concurrent.futures.ThreadPoolExecutor().submit(
    fcntl.flock, os.open("../awaited", os.O_RDONLY), fcntl.LOCK_EX)

open(sys.argv[3], "w").close()
count = 0
while not os.path.exists(sys.argv[4]):
    count += buffered.write(b"b")
    time.sleep(0.002)

is_waiting = not waiter.done()
theirs.close()
assert waiter.result() is None and is_waiting
log.write(b"after\n")
pages.flush()
buffered.close()
for name, data in (("log", b"before\nafter\n"), ("table", b"oursthem" + bytes(4088)),
                   ("buffered", b"b" * count)):
    with open(f"{there}/{name}", "rb") as written:
        assert written.read() == data, name
assert sorted(listed + [entry.name for entry in listing]) == sorted(names)
assert os.readlink(listed[0]) == "text" and os.pread(gone.fileno(), 9, 0) == b"kept"
try:
    fcntl.flock(open(f"{there}/guard"), fcntl.LOCK_EX | fcntl.LOCK_NB)
    sys.exit("another mount has got the lock")
except BlockingIOError:
    guard.close()
fcntl.flock(open(f"{there}/guard"), fcntl.LOCK_EX)
