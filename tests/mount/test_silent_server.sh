#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# silent_server.py on mounts of each mode.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need python3
need_fuse
cluster_up --servers 2
echo data >"$work/data"
for i in $(seq 24); do
    "$capstan" mkdir "/d$i"
    "$capstan" put --width 1 "$work/data" "/d$i/file"
done
for mode in --cache=0 --close-to-open; do
    mount_up "$work/m$mode" "$mode" --timeout 300
done
mount_up "$work/hasty" --timeout 2
python3 "$top_srcdir/tests/mount/silent_server.py" "$(server_pid s2)" "$work/hasty" "$work"/m--* ||
    fail "$(cat "$work/mount.log")"
