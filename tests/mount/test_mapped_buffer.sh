#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# A client on a server's host reads into, and writes from, pages that the same server must deliver.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
cluster_up --servers 1 --targets 1
mount_up "$work/mnt"
head -c 8M /dev/urandom >"$work/data"
"$capstan" put "$work/data" /in
truncate -s 8M "$work/mnt/read"
preloaded python3 - "$work/mnt" <<'END' || fail "the copies"
import mmap, sys
with open(sys.argv[1] + "/read", "r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
    assert open("/capstan/in", "rb", 0).readinto(pages) == len(pages)
with open(sys.argv[1] + "/in", "rb") as file, open("/capstan/written", "wb") as copy:
    copy.write(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY))
END
for name in read written; do
    "$capstan" get "/$name" - | cmp - "$work/data" || fail "the bytes that were $name"
done
