#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# A reader that follows a growing file gets no zeros, although each write covers all of its targets.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need python3
cluster_up --servers 2 --targets 2 --stripe-size 64k
preloaded python3 -c '
import os
size = 24 << 20
os.close(os.open("/capstan/grows", os.O_WRONLY | os.O_CREAT))
if os.fork() == 0:
    fd = os.open("/capstan/grows", os.O_WRONLY)
    for _ in range(12):
        assert os.write(fd, b"x" * (size // 12)) == size // 12
    os._exit(0)
fd = os.open("/capstan/grows", os.O_RDONLY)
while os.waitpid(-1, os.WNOHANG)[0] == 0:
    end = os.fstat(fd).st_size
    assert b"\0" not in os.pread(fd, 1 << 18, max(0, end - (1 << 18))), f"zeros before {end}"
assert os.fstat(fd).st_size == size
' || fail "a reader of a growing file"
