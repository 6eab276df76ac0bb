#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Absent files that do not fit: every interface gets just its bytes, from a directory and
# from S3. The cache keeps what it has, until others need the room.
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"
. "$top_srcdir/tests/loader/lib.sh"
trap 'for mounted in $mounts; do "$capstan" umount "$mounted" || :; done; sync_end' EXIT

need_fuse
find_python json || skip "$python_lacks"
readers=$top_srcdir/tests/transfer/tier_readers.py
repo=$work/repo
size=$((6 << 20))
mkdir -p "$repo/set"
head -c $size /dev/urandom >"$repo/one"
head -c $size /dev/urandom >"$repo/two"
split -b 1M "$repo/one" "$repo/set/"
cluster_up --servers 2
cap index --record-size 64k "$repo/set"
has_hdf5=
if mpi 1 /usr/bin/python3 -c 'import h5py; assert h5py.get_config().mpi' 2>/dev/null; then
    mpi 1 /usr/bin/python3 "$readers" make_hdf5 "$repo/one.h5" "$repo/one"
    has_hdf5=yes
else
    echo "left out: HDF5, without a parallel h5py"
fi
mount_up "$work/mnt"

# sends BYTES COMMAND...: the repository sends these, and at most a tenth more.
sends() {
    least=$1 earlier=$(counter bytes_fetched)
    shift
    "$@" || fail "$*"
    sent=$(($(counter bytes_fetched) - earlier))
    echo "$sent bytes for $*"
    [ $sent -ge "$least" ] && [ $sent -le $((least + least / 10)) ] ||
        fail "$sent bytes were sent, not $least"
}

resident() {
    cap tier status --json "$1" | sed -n 's/.*"resident": \([0-9]*\).*/\1/p'
}

# A column remembers a piece for a second. A release drops those of a file that has had a turn.
anew() {
    cap rm -r "$1"
    cap import --no-mover "$2" "$1"
}

# --- nothing fits -------------------------------------------------------------------
s3_up
cap sync "$repo" capstan:/upload
cap sync capstan:/upload s3://bucket/data
for source in "$repo" s3://bucket/data; do
    cap import --space 1 "$source" /data
    sends $size "$python" "$readers" posix "$work/mnt/data/one" "$repo/one"
    sends $size preloaded "$python" "$readers" posix /capstan/data/two "$repo/two"
    sends $size load 2 capstan:/data/set flat="$repo/one" shuffle=2 batch=8 epochs=1
    [ -z "$has_hdf5" ] ||
        sends $size mpi 2 /usr/bin/python3 "$readers" hdf5 capstan:/data/one.h5 "$repo/one"
    anew /data "$source"
    sends $size "$python" "$readers" package capstan:/data/one "$repo/one"
    sends $size mpi 3 "$python" "$readers" collective capstan:/data/two "$repo/two" 0
    must_be absent /data/one
    cap mover --stop "$source"
    cap rm -r /data
done
cap import --space 1 "$repo" /data
for block in 64 2048 65536; do
    anew /data "$repo"
    sends $size mpi 3 "$python" "$readers" collective capstan:/data/one "$repo/one" $block
done
echo "ok: every interface"

# --- two thirds fit, and stay ---------------------------------------------------------
anew /data "$repo"
cap mover --background --space 4M "$repo"
sends $size preloaded "$python" "$readers" posix /capstan/data/one "$repo/one"
must_be partial /data/one
kept=$(resident /data/one)
[ "$kept" -gt 4000000 ] && [ "$kept" -le $((4 << 20)) ] || fail "$kept bytes are resident"
sleep 1.1
sends $((size - kept)) preloaded "$python" "$readers" posix /capstan/data/one "$repo/one"
[ "$(resident /data/one)" -ge "$kept" ] || fail "an epoch has displaced bytes"
cap fsck

# A fetch takes only the rest.
kept=$(resident /data/one)
cap mover --background --space 7M "$repo"
sleep 1.1
sends $((size - kept)) cap tier fetch /data/one
sends 0 reads /data/one "$repo/one"
echo "ok: parts stay"

# --- a file that is read on and on displaces one that lies unread -----------------------
cap rm -r /data/set /data/one.h5 2>/dev/null || :
has_displaced() {
    sleep 1.1
    reads /data/two "$repo/two"
    is present /data/two
}
soon has_displaced
echo "ok: stale files go"

# --- parts are never mixed with another version -----------------------------------------
anew /data "$repo"
cap mover --background --space 1G "$repo"
dd if="$work/mnt/data/one" of="$work/head" bs=64k count=1 iflag=direct status=none
must_be partial /data/one
cp "$repo/two" "$repo/one"
refuses 1 "$repo/one: has changed" get /data/one "$work/mixed"
cap tier release /data/one
must_be absent /data/one

# Nor with one that has kept size and time, once the file's checksum is known.
reads /data/two "$repo/two"
cap tier release /data/two
flip "$repo/two" 5000000
touch -r "$work/mnt/data/two" "$repo/two"
refuses 1 checksum get /data/two -

# Nor without a checksum, whether the first piece was kept or not, and with another mover.
again=$work/again
mkdir "$again"
head -c 2000000 /dev/urandom >"$work/old"
head -c 2000000 /dev/urandom >"$work/new"
touch -r "$work/old" "$work/new"
for space in 1 1G; do
    for name in rewritten renamed fetched opened unread; do cp -p "$work/old" "$again/$name"; done
    head -c 200000 "$work/old" >"$again/small"
    cap import --space $space "$again" /again
    for name in rewritten renamed fetched opened small; do
        preloaded dd if=/capstan/again/$name of="$work/head" bs=4k count=1 status=none
    done
    for name in rewritten fetched unread; do cp -p "$work/new" "$again/$name"; done
    cp -p "$work/new" "$again/.new"
    mv "$again/.new" "$again/renamed"
    touch -r "$again/small" "$work/time"
    flip "$again/small" 150000
    touch -r "$work/time" "$again/small"
    chmod o+w "$again/opened"
    cap mover --background --space 1G "$again"
    for name in rewritten renamed; do
        refuses 1 "$again/$name: has changed" get /again/$name "$work/mixed"
    done
    for name in fetched small; do refuses 1 "$again/$name: has changed" tier fetch /again/$name; done
    reads /again/opened "$work/old"
    reads /again/unread "$work/new"
    imports '4 2 0' --no-mover "$again" /again
    for name in rewritten renamed fetched small; do reads /again/$name "$again/$name"; done
    cap mover --stop "$again"
    cap rm -r /again
    rm "$again"/*
done

# A file with a checksum has parts again, and then its source changes.
cp -p "$work/old" "$again/known"
cap import "$again" /again
cap tier fetch /again/known
cap tier release --force /again/known
preloaded dd if=/capstan/again/known of="$work/head" bs=4k count=1 status=none
cp -p "$work/old" "$again/known"
preloaded dd if=/capstan/again/known of="$work/head" bs=4k skip=100 count=1 status=none
cp -p "$work/new" "$again/known"
if preloaded dd if=/capstan/again/known of="$work/head" bs=4k skip=200 count=1; then
    fail "a part of another version is read"
fi
cap mover --stop "$again"
echo "ok: changed sources"

# --- a restart forgets parts, and frees their room ----------------------------------------
anew /data "$repo"
dd if="$work/mnt/data/one" of="$work/head" bs=64k count=1 iflag=direct status=none
must_be partial /data/one
cap umount "$work/mnt"
cap down --root "$root"
cluster_up
reads /data/one "$repo/one"
must_be present /data/one
cap fsck
cap scrub --quiet
