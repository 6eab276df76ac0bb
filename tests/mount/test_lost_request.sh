#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# A parked request outlives its daemon: an fstat(2) waits for the kernel to take a larger size.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
export CAPSTAN_FUSE="$top_builddir/tests/mount/planted-fuse" PLANTED=dies-raising
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
export PLANTED_ONCE="$work/once"
cluster_up --servers 1 --targets 1
mount_up "$work/one"
mount_up "$work/two"
python3 - "$work" <<'END' || fail "$(cat "$work/mount.log")"
import mmap, os, sys, threading
os.chdir(sys.argv[1])
fd = os.open("one/file", os.O_RDWR | os.O_CREAT)
os.write(fd, b"a" * 5000)
pages = mmap.mmap(fd, 5000)
assert pages[4999:] == b"a"
with open("two/file", "ab") as other:
    open("once", "w").close()
    other.write(b"b" * 5000)
sizes = []
asker = threading.Thread(target=lambda: sizes.append(os.fstat(fd).st_size), daemon=True)
asker.start()
asker.join(120)
if asker.is_alive():
    os.system("umount -f one")  # or else nothing could end this program
assert sizes == [10000], sizes
END
grep -q "has died" "$work/mount.log" || fail "the size was not raised"
