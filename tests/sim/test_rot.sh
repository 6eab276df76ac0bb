#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The simulation of unnoticed damage (rot.h) draws every act and kind of damage, passes,
# and fails when one of the guards is taken out (planted.h).
set -eu
. "$top_srcdir/tests/lib/common.sh"

program=$top_builddir/tests/sim/test_copies
seeds=300
[ -z "${CAPSTAN_TEST_SHORT-}" ] || seeds=30
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT

show_logs() {
    tail -n 30 "$dir/out"
}

# finds FAULT GUARD COMPLAINT: some seed ends with that complaint.
finds() {
    if COPIES_FAULT=$1 "$program" 1 300 rot >"$dir/out" 2>&1; then
        fail "it passes without $2"
    fi
    tail -n 1 "$dir/out" | grep -E "^seed .*($3)" ||
        fail "without $2 it fails for another reason"
}

"$program" "${CAPSTAN_SEED:-1}" "$seeds" rot >"$dir/out" 2>&1 || fail "it fails with all guards"
sed -n '/^unnoticed/,$p' "$dir/out"

finds 11 "the check before a copy is deleted" "step"
finds 12 "checksums that outlast a handover" "bytes that were never written"
