#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# A mount's sizes and pages beside another node: sizes.py, whose tests ONLY can name.
# ROWS sets the size of its array.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
cluster_up --servers 1 --targets 2
mount_up "$work/one"
mount_up "$work/two"
# shellcheck disable=SC2086 # a list of names
timeout 3000 python3 "$top_srcdir/tests/mount/sizes.py" "$work/one" "$work/two" ${ONLY-} ||
    fail "$(cat "$work/mount.log")"
[ ! -s "$work/mount.log" ] || fail "a daemon has complained: $(cat "$work/mount.log")"
