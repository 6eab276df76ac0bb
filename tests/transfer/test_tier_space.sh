#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The mover's policy on real, small and unequal devices, and an archive that is full.
set -eu
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

small() {
    mkdir -p "$1"
    mount -t tmpfs -o "size=$2" tmpfs "$1" || skip "no tmpfs here"
}
trap '"$capstan" down --root "$root" || :; umount "$root"/s?/t1 "$work/full" || :; sync_end' EXIT
small "$root/s1/t1" 48m
small "$root/s2/t1" 200m
small "$work/full" 1m
cluster_up --servers 2

# The first device takes 32 MiB, so the cluster 64: a fifth of 160 files of 2 MiB.
repo=$work/repo
mkdir "$repo"
head -c 320M /dev/urandom >"$work/records"
split -b 2M -a 3 -d "$work/records" "$repo/shard"
imports '160 0 0' "$repo" /data
cap index --record-size 64k capstan:/data

# shuffle=1 is `window`.
for epoch in 0 1; do
    before=$(counter bytes_fetched)
    load 4 capstan:/data flat="$work/records" shuffle=1 batch=32 \
        epoch=$epoch epochs=1
    fetched=$((($(counter bytes_fetched) - before) >> 20))
    echo "epoch $epoch: $fetched of 320 MiB fetched"
    [ $fetched -le 320 ] || fail "bytes were fetched twice"
done
! grep 'are refused' "$root"/s?.log || fail "fetches have left no room for writers"

# Prefetches that have found no room do not wait for it.
none_queued() {
    cap tier status /data >"$work/states" && ! grep -q '^queued' "$work/states"
}
soon none_queued

# Files that were fetched and not read stay, and the rest fails.
cap tier release /data
# shellcheck disable=SC2046
refuses 1 'nothing can be released' tier fetch -j 32 $(seq -f /data/shard%03g 0 49)
unread=$(cap tier status /data | grep -c '^unread')
[ "$unread" -ge 16 ] && [ "$unread" = "$(awk '/ fetched \(/ { print $1 }' "$work/said")" ] ||
    fail "$unread files are unread: $(cat "$work/said")"
cap tier release /data
reads /data/shard049 "$repo/shard049"

# Writers get the room of files that were read. What can never fit displaces none.
fill() {
    cap tier release /data
    for i in $(seq -f %03g 0 15); do reads "/data/shard$i" "$repo/shard$i"; done
}
allocate() {
    LD_PRELOAD=$top_builddir/src/posix/.libs/libcapstan_posix.so fallocate -l "$1" /capstan/large
}
fill
head -c 30M "$work/records" >"$work/large"
cap put "$work/large" /large
reads /large "$work/large"
cap rm /large
fill
! allocate 1G || fail "1 GiB has fitted"
must_be present /data/shard000
cap rm /large
allocate 26M || fail "no room was made for an allocation"
cap rm /large

cap put "$repo/shard000" /checkpoint
refuses 1 'No space left' tier archive --to "$work/full" /checkpoint
refuses 1 'is in no repository' tier release /checkpoint
[ -z "$(find "$work/full" -type f ! -name README)" ] || fail "half a file is left in the archive"
reads /checkpoint "$repo/shard000"
cap fsck
