#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# A file that is open under the preload library survives its removal by another client, also
# while the program makes no call for longer than the servers' grace of 10 s.
# shellcheck disable=SC2154 # the libraries set capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need python3
cluster_up --servers 1
preloaded python3 - "$capstan" <<'END' || fail "a removed file"
import os, subprocess, sys, time
data = os.urandom(3 << 20)
with open("capstan:/file", "wb") as file:
    file.write(data)
with open("capstan:/file", "r+b", buffering=0) as file:
    subprocess.run([sys.argv[1], "rm", "/file"], check=True)
    time.sleep(13)
    assert file.read() == data and file.write(b"more") == 4
deadline = time.monotonic() + 60
while len(os.listdir("/proc/self/task")) > 1:
    assert time.monotonic() < deadline, "the thread for leases stays"
    time.sleep(0.1)
END
