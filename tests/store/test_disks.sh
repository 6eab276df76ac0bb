#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The tests of cold reads, and the model test of bytes with lost power, on an ext4 and an XFS of
# their own. SEEDS (12) seeds from FIRST on.
set -eu
. "$top_srcdir/tests/lib/common.sh"
PATH=$PATH:/usr/sbin:/sbin

own_mounts
work=$(mktemp -d)
trap 'umount "$work/disk" 2>/dev/null || :; rm -rf --one-file-system "$work"' EXIT
trap 'exit 1' HUP INT TERM
mkdir "$work/disk"
first=${FIRST:-${CAPSTAN_SEED:-$$}}
# The kernel lets go of a closed io_uring's files a little later.
unmount="timeout 300 sh -c 'until umount $work/disk 2>/dev/null; do sleep 0.02; done'"
for type in ext4 xfs; do
    command -v "mkfs.$type" >/dev/null || skip "no mkfs.$type"
    truncate -s 512M "$work/$type"
    "mkfs.$type" -q "$work/$type"
    mount="mount -o loop $work/$type $work/disk"
    $mount || skip "no loop device with $type"
    echo "$type, from seed $first"
    TMPDIR=$work/disk "$top_builddir/tests/store/test_cold"
    TMPDIR=$work/disk "$top_builddir/tests/store/test_sums_crash" "$first" "${SEEDS:-12}" \
        "$unmount && $mount"
    eval "$unmount"
done
