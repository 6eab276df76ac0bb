#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Backups, syncs and archives after a clock was ahead. The test leaves what such a clock
# would have left: objects with times in the future, and names of runs and manifests.
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/transfer/backup_lib.sh"
cd "$work"
mib=$((1 << 20))

# ahead SIZE: the object of this size was written by a clock that was two hours ahead
ahead() {
    touch -c -d '+2 hours' "$(find "$root" -path '*/objects/*' -type f -size "$1c")"
}

times_of() {
    inside stat -c '%s %y %z' "/capstan$1"
}

# hidden PATH: overwrite its first bytes, which leaves size and times as they were
hidden() {
    before=$(times_of "$1")
    head -c 100 /dev/urandom | inside dd of="/capstan$1" conv=notrunc status=none
    [ "$before" = "$(times_of "$1")" ] || fail "the write shows in the times of $1"
}

cluster_up --servers 2 --targets 2
s3_up

# --- a write on another column, or after the time was set -------------------------------
cap mkdir /d
head -c $((2 * mib + 7001)) /dev/urandom | cap put - /d/wide
head -c 7002 /dev/urandom | cap put - /d/small
ahead 7001
ahead 7002
inside touch -d 2020-01-02T03:04:05.678 /capstan/d/small
counts 0 copied=2 repo /d
for round in write seal; do
    for to in out s3://bucket/out; do
        cap sync capstan:/d $to
        syncs '0 2 0' capstan:/d $to
    done
    hidden /d/wide
    hidden /d/small
    [ $round = write ] || cap seal /d/wide /d/small
    for to in out s3://bucket/out; do
        syncs '2 0 0' capstan:/d $to
        syncs '0 2 0' capstan:/d $to
    done
    counts 0 copied=2 repo /d
    counts 0 'copied=0 unchanged=2' repo /d
    cap backup --restore --to /$round repo
    cap sync s3://bucket/out capstan:/from-$round
    for name in wide small; do
        for top in /d /$round/d /from-$round; do equals $top/$name out/$name; done
    done
done

# --- an export that is killed after it has written its record; --watch ------------------
cap mkdir /k
head -c $((2 * mib + 7003)) /dev/urandom | cap put - /k/wide
ahead 7003
syncs '1 0 0' capstan:/k s3://bucket/k
hidden /k/wide
faults 'PUT.*k/wide 403'
refuses 1 403 sync capstan:/k s3://bucket/k
syncs '1 0 0' capstan:/k s3://bucket/k
watch capstan:/k watched
soon test -e watched/wide
hidden /k/wide
cap get /k/wide wide
soon cmp -s wide watched/wide
cap down --root "$root"
watcher=
cluster_up

# --- such a write in the cluster is a conflict for a sync into it -----------------------
mkdir in
head -c $((2 * mib + 7004)) /dev/urandom >in/wide
syncs '1 0 0' in capstan:/in
before=$(counter device_bytes_read)
syncs '0 1 0' in capstan:/in
[ "$(counter device_bytes_read)" = "$before" ] || fail "an unchanged file was read"
# The clock is behind now: the write leaves an earlier time than the sync has seen.
object=$(find "$root" -path '*/objects/*' -type f -size 7004c)
before=$(times_of /in/wide)
echo mine | inside dd of=/capstan/in/wide bs=$mib seek=2 conv=notrunc status=none
touch -d '-2 hours' "$object"
[ "$before" = "$(times_of /in/wide)" ] || fail "the write shows in the times"
refuses 1 conflict sync in capstan:/in
echo more >>in/wide
refuses 1 conflict sync in capstan:/in

# --- an attribute that is set while the data's time is ahead ----------------------------
cap mkdir /x
head -c 7005 /dev/urandom | cap put - /x/file
ahead 7005
for value in first second; do
    inside python3 -c "import os; os.setxattr('/capstan/x/file', 'user.a', b'$value')"
    counts 0 failed=0 repo /x
    counts 0 same=1 --compare repo /x
done

# --- a run from the future is not the last one, and is pruned first ---------------------
cap mkdir /r
echo first | cap put - /r/file
counts 0 copied=1 runs /r
future=2199${run#????}
mv "runs/runs/$run" "runs/runs/$future"
echo second | cap put - /r/file
counts 0 copied=1 runs /r
cap backup --restore --to /second runs
holds /second/r/file second
# Release 0.5 gives its runs no number.
echo third | cap put - /r/file
counts 0 copied=1 runs /r
rm "runs/runs/$run"/number.*
mv "runs/runs/$run" "runs/runs/1999${run#????}"
cap backup --restore --to /third runs
holds /third/r/file third
counts 0 'copied=0 runs_removed=2' --keep 2 runs /r
[ "$(cap backup --list runs | cut -c 1-60 | xargs)" = "$(cd runs/runs && echo 1999*) $run" ] ||
    fail "$(cap backup --list runs)"
[ ! -e "runs/runs/$future" ] || fail "the pruned run has left files"

# --- nor is an archive's manifest -------------------------------------------------------
cap mkdir /a
mkdir archive
echo old | cap put - /a/file
cap tier archive --to archive /a
manifest=$(echo archive/*/.capstan-archive/*.manifest)
name=${manifest##*/}
mv "$manifest" "${manifest%/*}/21991231T235959.999999999Z-${name#*-}"
cap rm /a/file
echo new | cap put - /a/file
cap tier archive --to archive /a
cap import archive /imported
cap mover --background archive
holds /imported/a/file new
cap mover --stop archive
