#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The simulation of wrong disks and cluster files (disks.h) draws every kind of
# fault, passes, and fails when one of the servers' guards is taken out (planted.h).
set -eu
. "$top_srcdir/tests/lib/common.sh"

program=$top_builddir/tests/sim/test_copies
seeds=1000
[ -z "${CAPSTAN_TEST_SHORT-}" ] || seeds=80
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT

show_logs() {
    tail -n 30 "$dir/out"
}

# finds FAULT GUARD COMPLAINT: some seed ends with that complaint.
finds() {
    if COPIES_FAULT=$1 "$program" 1 1000 disks >"$dir/out" 2>&1; then
        fail "it passes without $2"
    fi
    tail -n 1 "$dir/out" | grep -E "^seed .*($3)" ||
        fail "without $2 it fails for another reason"
}

"$program" "${CAPSTAN_SEED:-1}" "$seeds" disks >"$dir/out" 2>&1 || fail "it fails with all guards"
sed -n '/^boots/,$p' "$dir/out"

finds 7 "stored maps" "step"
finds 8 "witnesses" "step"
finds 9 "the check of a directory's owner" "opens the copy of another"
finds 10 "that check before a deletion" "a copy was deleted"
