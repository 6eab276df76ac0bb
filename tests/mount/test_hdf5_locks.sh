#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# HDF5's own locks on mounts: hdf5_locks.py says what each check is. Two of them wait for leases
# to end, so they run side by side, on a cluster each.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"
need_fuse
/usr/bin/python3 -c 'import h5py' 2>/dev/null || skip "no h5py"
unset HDF5_USE_FILE_LOCKING

check() {
    name=$1
    shift
    CAPSTAN_ROOT=$root timeout 300 /usr/bin/python3 -B "$top_srcdir/tests/mount/hdf5_locks.py" \
        "$name" "$capstan" "$@" || fail "$name: $(cat "$work/mount.log")"
}

if [ $# = 0 ]; then
    sh "$top_srcdir/tests/mount/test_hdf5_locks.sh" restart &
    background=$!
fi
cluster_up --servers 2
mount_up "$work/one"
mount_up "$work/two"
if [ $# = 1 ]; then
    check restart "$work/one" "$work/two"
    exit
fi
mount_up "$work/cached" --close-to-open
mount_up "$work/free" --no-locks
check cache "$work/cached" "$work/two"
check small_files "$work/one" "$work/two"
check no_locks "$work/free"
check cut_off "$work/one" "$work/two" "$(pgrep -f "capstan-fuse .*$work/one\$")"
grep -q "has changed while a reader's lock had lapsed" "$work/mount.log" ||
    fail "the log does not tell of the changed file"
wait "$background" || fail "a restart"
background=
