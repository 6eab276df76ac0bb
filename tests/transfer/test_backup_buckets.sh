#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan backup in buckets as sites have them: lost answers, and a lifecycle rule that moves
# old objects to cold storage.
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/transfer/backup_lib.sh"
cd "$work"
cluster_up --servers 1 --targets 1
s3_up

# --- a completion whose answer is lost, and one that has not happened ---------------------
head -c 9000000 /dev/urandom >large
cap put large /large
faults 'POST.*uploadId abort'
refuses 1 NoSuchUpload backup s3://bucket/lost /large
faults 'POST.*uploadId lost'
counts 0 copied=1 s3://bucket/lost /large
counts 0 'verified=1 failed=0' --verify s3://bucket/lost
faults 'POST.*uploadId lost'
mkdir one && mv large one
syncs '1 0 0' one capstan:/one
syncs '1 0 0' capstan:/one s3://bucket/one
faults

# --- cold storage -------------------------------------------------------------------------
size=600000

# freeze PATTERN: the lifecycle rule takes these of the objects that were written so far
freeze() {
    sed -n 's/^PUT:\([^:?]*\).*/\1/p' "$s3/log" | grep -E "$1" >"$s3/cold"
}

change() {
    head -c $size /dev/urandom | cap put - "$1"
}

cap mkdir /a /b
change /a/stays
change /b/stays
# The series of /b ends after one run, which lies among those of /a. Each night all is cold
# but the last run.
for night in 1 2 3 4 5 6; do
    change /a/changes
    removed=$((night > 3))
    counts 0 "copied=$((1 + (night == 1))) runs_removed=$removed" --keep 3 s3://bucket/c /a
    grep -q "\"bytes_removed\": $((removed * size))," json || fail "night $night: $(cat json)"
    last=$run
    [ $night != 1 ] || counts 0 'runs_removed=0' --keep 3 s3://bucket/c /b
    freeze '/c/(runs|objects)/'
    sed -i "/$last/d" "$s3/cold"
done
: >"$s3/cold"
counts 0 'verified=5 failed=0' --verify s3://bucket/c

# A cold run that has lost an object displaces no older one.
change /a/changes
counts 0 runs_removed=0 --keep 4 s3://bucket/c /a
object=$(sed -n 's/^PUT:\/bucket\/c\/\(objects[^:]*\).*/\1/p' "$s3/log" | tail -n 1)
cap sync --delete --include large --include "${object##*/}" capstan:/one "s3://bucket/c/${object%/*}"
freeze '/c/runs/'
counts 0 'runs_removed=2' --prune --keep 1 s3://bucket/c

# Without a readable usage file nothing is removed, and the message's remedy works.
freeze /c/
refuses 1 "limit the bucket's lifecycle rule to s3://bucket/c/objects/" \
    backup --prune --keep 1 s3://bucket/c
if grep -- --manifest said; then fail "a sound run is to be removed"; fi
freeze /c/objects/
counts 0 'copied=1 runs_removed=2' --keep 1 s3://bucket/c /a
: >"$s3/cold"
counts 0 'verified=3 failed=0' --verify s3://bucket/c

# Nor is a run to be removed because the bucket refuses to read it.
faults 'GET.*manifest 403' 'GET.*manifest 403' 'GET.*manifest 403'
refuses 1 403 backup --prune --keep 1 s3://bucket/c
if grep -- --manifest said; then fail "a sound run is to be removed"; fi
