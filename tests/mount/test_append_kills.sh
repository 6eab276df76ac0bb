#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Four mounts append lines to shared logs while servers are killed. No line is lost or doubled.
#
#     APPEND_LINES=100000 APPEND_KILLS=50 tests/mount/test_append_kills.sh
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need python3
need_fuse
cluster_up --servers 2 --stripe-size 64k
for n in 1 2 3 4; do
    mount_up "$work/m$n" --timeout 300
done
python3 "$top_srcdir/tests/mount/append_kills.py" "${APPEND_LINES:-2000}" "$work/stop" "$work"/m[1-4] &
appenders=$!
for round in $(seq "${APPEND_KILLS:-3}"); do
    sleep "$((1 + round % 3)).$((round * 7 % 10))"
    kill -9 "$(server_pid "s$((round % 2 + 1))")"
    cluster_up >/dev/null
done
touch "$work/stop"
wait $appenders || fail "$(cat "$work/mount.log")"
