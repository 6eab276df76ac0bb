#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# With the preload library, a call that it does not serve fails; and its writes keep the promises
# of O_DSYNC and O_APPEND.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need python3
cluster_up --servers 1
preloaded python3 - <<'END' || fail "calls that are not served"
import ctypes, errno, os, struct
libc = ctypes.CDLL("libc.so.6", use_errno=True)  # its own functions, past the library
fd = os.open("/capstan/file", os.O_RDWR | os.O_CREAT)
os.write(fd, b"bytes")
buffer = ctypes.create_string_buffer(5)
for call in libc.read, libc.write:
    assert (call(fd, buffer, 5), ctypes.get_errno()) == (-1, errno.EBADF)
assert os.lseek(fd, 0, os.SEEK_CUR) == 5 and os.pread(fd, 9, 0) == b"bytes"
request = ctypes.create_string_buffer(struct.pack("i", fd), 256)
assert ctypes.CDLL(None).aio_fsync(os.O_SYNC, request) == -1
END

before=$(counter syncs)
preloaded dd if=/dev/zero of=/capstan/journal bs=1 count=20 oflag=dsync status=none
[ $(($(counter syncs) - before)) -ge 20 ] || fail "writes with O_DSYNC are not synced"

preloaded python3 - <<'END' || fail "appends in several pieces"
import os
for letter in b"a", b"b":
    if os.fork() == 0:
        fd = os.open("/capstan/log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        for _ in range(100):
            os.writev(fd, [letter, b"", letter, b"\n"])
        os._exit(0)
assert os.wait()[1] == os.wait()[1] == 0
assert sorted(open("/capstan/log")) == ["aa\n"] * 100 + ["bb\n"] * 100
END
