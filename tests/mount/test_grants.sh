#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# grants.py on real mounts, beside one of the previous release. MOUNTS (12, or 200 in a long run)
# hold grants on one tree.
# shellcheck disable=SC2154 # the libraries set work, root, capstan and previous
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/lib/previous.sh"
previous_build "$top_srcdir" || { previous=; echo "left out: $previous_lacks"; }
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need git
/usr/bin/python3 -c 'import numpy' 2>/dev/null || skip "no NumPy"
cluster_up --servers 2 --targets 2
mount_up "$work/default"
mount_up "$work/cached" --close-to-open
for i in $(seq "${MOUNTS:-$((${CAPSTAN_TEST_SHORT:-0} ? 12 : 200))}"); do
    mount_up "$work/many.$i"
done
ours=$capstan
if [ -n "$previous" ]; then
    capstan=$previous/build/src/tools/capstan
    mount_up "$work/old.$PREVIOUS_RELEASE"
fi
capstan=$ours
CAPSTAN_ROOT=$root /usr/bin/python3 "$top_srcdir/tests/mount/grants.py" "$capstan" "$work" \
    "$preload" || fail "$(cat "$work/mount.log")"
