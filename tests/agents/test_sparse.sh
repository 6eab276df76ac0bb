# SPDX-License-Identifier: BSD-3-Clause
# A scrub reads only what a sparse file stores. It still finds bytes that a copy has lost
# to a hole, and bytes or checksums in a hole of one copy. Checksums that are computed
# anew, as after a crash, skip holes too, but none with bytes or old checksums in them.
# A copy that returns is filled without a read of the holes that it shares with the primary.
. "$top_srcdir/tests/posix/lib.sh"
need_fuse
need etcd fallocate

mib=$((1 << 20))
middle=$((mib * mib / 2))

# The file has 1 TiB, with 1 MiB of data in its middle. Another is all hole but one byte.
write_files() {
    mount_up "$work/mnt"
    dd if="$work/data" of="$work/mnt/sparse" bs=$mib seek=$((middle / mib)) status=none &&
        truncate -s $((2 * middle + 5)) "$work/mnt/sparse" &&
        echo >"$work/mnt/grown" && truncate -s 1T "$work/mnt/grown" || fail "sparse files"
    "$capstan" umount "$work/mnt" || fail umount
    wait_clean
}

# scrubs STATUS CONDITION: on the report, in Python; and little was read.
scrubs() {
    gives "$1" "" scrub --json --quiet
    python3 -c '
import json, sys
text = open(sys.argv[1]).read()
report = json.JSONDecoder().raw_decode(text, text.index("{"))[0]
assert report["bytes"] < 64 << 20 and eval(sys.argv[2], report)' "$work/said" "$2" ||
        fail "scrub: not $2, or it has read holes"
}

# find_objects: those that hold the data; $at is where it begins in them.
find_objects() {
    objects=$(find "$root" -path '*/objects/*' -type f -size +1M ! -name '*.sum' \
        -printf '%b %p\n' | awk '$1 >= 2048 { print $2 }')
    [ -n "$objects" ] || fail "no object holds the data"
    at=$(python3 -c '
import os, sys
print(os.lseek(os.open(sys.argv[1], os.O_RDONLY), 0, os.SEEK_DATA))' "$(echo "$objects" | head -1)")
}

# reads OFFSET FILE: the sparse file has the bytes of FILE there.
reads() {
    timeout 120 cmp -n "$(wc -c <"$2")" "$work/mnt/sparse" "$2" "$1" ||
        fail "the bytes at $1 are not those of $2"
}

# Without their header the checksums count as stale. The holes get a byte that has no
# checksum, and a checksum that has no bytes, as a crash can leave them.
sums_anew() {
    byte_at=$((200 << 30)) sum_at=$((300 << 30))
    gives 0 "" down --root "$root"
    dd if=/dev/zero of="$objects.sum" bs=512 count=1 conv=notrunc status=none
    flip "$objects" $byte_at
    flip "$objects.sum" $((4096 + sum_at / 1024))
    cluster_up
    mount_up "$work/mnt"
    reads "$middle" "$work/data"
    printf '\4\0' >"$work/expected"
    reads $byte_at "$work/expected"
    printf '\0\0' >"$work/expected"
    reads $sum_at "$work/expected"
    reads $((32 * mib)) "$work/expected"
    truncate -s 1 "$work/mnt/sparse" && truncate -s 1T "$work/mnt/sparse" || fail truncate
    reads $((1 << 30)) "$work/expected"
    reads "$middle" "$work/expected"
    [ "$(counter sums_resummed)" -lt $((48 * mib)) ] || fail "holes were summed"
    "$capstan" umount "$work/mnt" || fail umount
}

# While a copy is away, the data moves: each copy then has bytes in a hole of the other.
# A scrub would mend what the fill has left different.
fills_returning_copy() {
    kill -9 "$(server_pid s2)"
    mount_up "$work/mnt"
    truncate -s 0 "$work/mnt/sparse" || fail truncate
    for place in 0 $((middle / mib / 2)) $((3 * middle / mib / 2)); do
        dd if="$work/data" of="$work/mnt/sparse" bs=$mib seek="$place" conv=notrunc status=none ||
            fail "a write at $place MiB"
    done
    truncate -s $((2 * middle + 5)) "$work/mnt/sparse" || fail truncate
    "$capstan" umount "$work/mnt" || fail umount
    gives 1 "target 2: the copy on server s2 was not checked" scrub
    scrubs 1 "[(it['skipped_copies'], it['is_complete']) for it in targets] == [(['s2'], False)] * 2"
    gives 4 "target 1: skipped: the copy on server s2 was not checked" fsck
    cluster_up
    soon "$capstan" status
    gives 0 " 0 problems" fsck
    wait_clean
    scrubs 0 "damaged == 0 and mended == 0 and bytes >= 3 << 20"
}

head -c $mib /dev/urandom >"$work/data"
cluster_up --servers 1 --targets 1
write_files
scrubs 0 "damaged == 0 and bytes >= 1 << 20"
find_objects
fallocate -p -o "$at" -l $mib "$objects" || skip "the file system punches no holes"
scrubs 1 "damaged == 256"
gives 0 "" down --root "$root" --purge

cluster_up --servers 1 --targets 1
write_files
find_objects
sums_anew
gives 0 "" down --root "$root" --purge

cluster_up --servers 2 --targets 1 --copies 2
write_files
scrubs 0 "damaged == 0 and mended == 0"
find_objects
[ "$(echo "$objects" | wc -l)" = 2 ] || fail "not two copies: $objects"
for object in $objects; do
    fallocate -p -o "$at" -l $mib "$object" || fail "no hole is punched"
    scrubs 0 "damaged == 0 and mended >= 256"
    cmp -n $mib "$object" "$work/data" "$at" || fail "lost bytes stay lost in $object"
    stray=$((${stray:-0} + (1 << 30)))
    flip "$object" $stray
    scrubs 0 "damaged == 0 and mended >= 1"
    cmp -n 4096 "$object" /dev/zero $stray || fail "a stray byte stays in $object"
    flip "$object.sum" $((stray / 8))
    scrubs 0 "damaged == 0 and mended >= 1"
    cmp -n 4096 "$object.sum" /dev/zero $((stray / 8)) ||
        fail "a stray checksum stays beside $object"
done
gives 0 "" down --root "$root" --purge

cluster_up --servers 2 --targets 1 --copies 2
write_files
fills_returning_copy
