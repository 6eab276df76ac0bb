#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# A write-back of a file's last page loses no write that extends the file within that page.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
export CAPSTAN_FUSE="$top_builddir/tests/mount/planted-fuse" PLANTED=slow
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
[ "$(id -u)" = 0 ] || [ "$(cat /proc/sys/kernel/yama/ptrace_scope 2>/dev/null || echo 0)" = 0 ] ||
    skip "the daemon may not read the memory of a program"
cluster_up --servers 1 --targets 1
mount_up "$work/mnt"
timeout 300 python3 "$top_srcdir/tests/mount/extending_write.py" "$work/mnt" "$capstan" ||
    fail "$(cat "$work/mount.log")"
# Only the two copies, which are the writes in doubt, are logged.
[ "$(grep -c . "$work/mount.log")" -le 2 ] || fail "the daemon has complained: $(cat "$work/mount.log")"
