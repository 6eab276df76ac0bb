#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# flock(2) and fcntl(2) between two mounts, one of each way: locks.py says what each check is.
# SEEDS (5) of the model; FIRST is where they begin.
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"
need_fuse

check() {
    name=$1
    shift
    python3 "$top_srcdir/tests/mount/locks.py" "$name" "$work/one" "$work/two" "$@" ||
        fail "$name: $(cat "$work/mount.log")"
}

cluster_up --servers 2 --stripe-size 1048576
mount_up "$work/one" --close-to-open --timeout 600
mount_up "$work/two"
check model "${FIRST:-$((${CAPSTAN_SEED:-$$} % 10000))}" "${SEEDS:-5}"
for name in waiters closes signals deadlock limit hot_journal; do
    check $name
done
check silent "$(server_pid s2)"
