#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan backup: all options, kills, damage and wrong input. The S3 server's faults hold
# a backup at a chosen request, while the test changes the cluster or prunes.
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/transfer/backup_lib.sh"
cd "$work"
tree=$top_srcdir/tests/transfer/backup_tree.py

equals() {
    inside python3 "$tree" picture "/capstan$1" >after
    diff before after || fail "$1 differs"
}

kib() {
    du -sk "$@" | awk '{ sum += $1 } END { print sum }'
}

cluster_up --servers 2 --targets 2
s3_up

# --- wrong input changes nothing --------------------------------------------------------
refuses 1 'no file was found' backup repo
inside python3 "$tree" make /capstan/t
mkdir other && touch other/file
refuses 1 'No such file' backup typo /t /tt
refuses 1 'is a symbolic link' backup typo /t/many/root/t
refuses 1 'Not a directory' backup typo /t/small/x
refuses 1 'No such file' backup typo/backup
refuses 1 'has other files' backup other
refuses 1 'Not a directory' backup other/file
for name in s3:/bucket capstan:/x remote:x; do
    refuses 2 'neither a directory' backup $name
done
refuses 2 "has '..'" backup typo /t/../t
refuses 1 'is empty' backup typo ''
for path in . t capstan:; do
    refuses 2 'beginning with /' backup --restore --overwrite repo $path
    refuses 2 'beginning with /' backup --restore --to $path repo
done
refuses 2 'only with --restore' backup --to /x typo
refuses 2 'only one of' backup --restore --verify typo
refuses 2 'either --keep or --manifest' backup --prune typo
refuses 2 'name of a run' backup --manifest last typo
refuses 2 '--keep' backup --keep 0 typo
for mode in restore list verify 'prune --keep 1'; do
    # shellcheck disable=SC2086
    refuses 1 'is no repository' backup --$mode typo
done
[ ! -e typo ] && [ "$(ls other)" = file ] || fail "wrong input has left files"
refuses 1 'has no finished run' backup --restore repo
with TMPDIR=/nowhere refuses 1 '$TMPDIR' backup repo
export TMPDIR="$work"

# --- only what has changed is copied, also after targets were added ---------------------
mkdir source
echo far >source/absent
echo near >source/present
cap import source /imported
cap tier pin /imported/present
holds /imported/present near
cap seal /t/big /t/many/3
cap quota set 1234 --bytes 1G --files 77
counts 0 'absent=1 bytes=76747032 failed=0' repo
first=$run
[ "$(kib repo)" -lt 23000 ] || fail "holes or hard links take room: $(kib repo) KiB"
cap down --root "$root"
cap target add --root "$root" --total 6
cluster_up
[ "$(counter backup_begun)" -gt 0 ] || fail "a restart has lost the backup's time"
counts 0 'copied=0 bytes=0 unchanged=21' repo
cap chmod 600 /t/sparse /t/many/4
cap mv /t/many /t/moved
counts 0 'copied=0 bytes=0' repo
cap mv /t/moved /t/many
inside sh -c 'cd /capstan/t/many && touch -r 5 ../time && echo MANY/5many/5many/ >5 &&
    touch -r ../time 5 && rm ../time'
counts 0 'copied=1 bytes=18' repo
inside python3 "$tree" picture /capstan/t >before
refuses 0 'backup: 0.0 hours old' status
[ "$(counter backup_begun)" -gt 0 ] && [ "$(counter tree_backup_begun)" = 0 ] || fail metrics
lists repo 'unfinished complete complete complete complete'
refuses 0 '/t/many/5' backup --list --manifest "$first" repo
refuses 0 '"path": "/t/fifo"' backup --restore --list --json repo /t
refuses 1 'is not in the run' backup --list repo /x

# --- S3 with Object Lock: no key is written twice or removed ----------------------------
echo lock once kms >"$s3/rules"
faults 'PUT.*objects lost' 'POST.*uploadId 500'
for copied in '[0-9]+' 0; do
    counts 0 "copied=$copied" --sse-kms-key-id k s3://bucket/b capstan:/t/ /t/many
done
[ "$(counter tree_backup_begun)" -gt 0 ] || fail "the metric of trees"
if grep DELETE "$s3/log"; then fail "a backup has deleted"; fi
: >"$s3/rules"

# --- a restore into another cluster, killed once ----------------------------------------
cap mover --stop source
cap down --root "$root" --purge
counts 0 'failed=0' --verify repo
cluster_up --servers 3 --targets 1
empty=$(kib "$root"/s?/t?/objects)
counts 0 'restored=21 absent=1' --restore repo
equals /t
[ "$(kib "$root"/s?/t?/objects)" -lt $((empty + 12000)) ] || fail "holes were filled"
refuses 0 '"files_limit": 77' quota show 1234 --json
cap tier status /t/big /t/many/3 /t/small /imported >states
[ "$(cut -d ' ' -f 1 states | head -n 3 | xargs)" = 'sealed sealed writable' ] &&
    grep -q '^absent .*/absent' states && grep -q ' pinned .*/present' states ||
    fail "$(cat states)"
cap mover --background source
holds /imported/absent far
cap mover --stop source
counts 0 'restored=0 unchanged=22' --restore repo

held 'GET.*objects.*bytes=8388608' --restore -j 1 --to /again s3://bucket/b
refuses 0 '"mode": "1700"' stat --json /again/t
kill -9 "$watcher"
ends 137
counts 0 failed=0 --restore --to /again s3://bucket/b
equals /again/t

# --- existing names, and links that a user plants ---------------------------------------
echo mine | cap put - /t/many/0
cap rm /t/many/1
counts 1 'restored=1 failed=1' --restore repo /t/many
said '/t/many/0: not restored'
holds /t/many/0 mine
counts 0 'restored=1 replaced=1' --restore --overwrite repo /t/many/0
said '/t/many/0: is replaced'
holds /t/many/0 many/0many/0many/0
cap backup --restore --manifest "$first" --to /old repo /t/many/5
holds /old/t/many/5 many/5many/5many/5
refuses 1 'is not in the run' backup --restore --to /none repo /t /x
refuses 1 'has no finished run' backup --restore --manifest 1999 --to /none repo
refuses 1 'No such file' backup --restore --to /none/x repo
refuses 1 'No such file' stat /none

cap mkdir -p /victim /home/t/many
inside ln -s ../../victim '/capstan/home/t/void'
held 'GET.*objects' --restore -j 1 --overwrite --to /home s3://bucket/b
inside sh -c 'cd /capstan/home/t && mv many away && ln -s ../../victim many'
ends 1
said '/t/void: not restored'
[ -z "$(cap ls /victim)" ] && [ "$(cap ls /home/t/away | wc -l)" = 8 ] || fail redirected
cap rm -r /home /again /old /t /imported

# --- files that keep changing, and directories that move --------------------------------
cap mkdir -p /c/done /c/later/below/moving /c/new
echo moved | cap put - /c/later/below/moving/file
head -c 600000 /dev/urandom >good
cap put good /c/hot
counts 0 copied=2 s3://bucket/c /c
head -c 9000000 /dev/urandom | cap put - /c/done/new
cap cp capstan:/c/done/new capstan:/c/hot
# Each attempt at a file sends a first part, and meanwhile the files change.
faults 'PUT.*partNumber=1 hold'
"$capstan" backup -j 1 s3://bucket/c /c >held.said 2>&1 &
watcher=$!
for attempt in 1 2 3 4 5 6; do
    soon test -e "$s3/held"
    inside sh -c 'echo >>/capstan/c/hot; echo >>/capstan/c/done/new'
    [ $attempt != 4 ] || inside sh -c 'cd /capstan/c && mv later/below/moving . &&
        mv later later.1 && mkdir later && echo second >later/file'
    [ $attempt = 6 ] || faults 'PUT.*partNumber=1 hold'
    rm "$s3/held"
done
rc=0
wait "$watcher" || rc=$?
cp held.said said
[ $rc = 3 ] || fail "status $rc: $(cat said)"
said '/c/hot: kept changing; this run has the version of an earlier one'
said '/c/done/new: kept growing; this run has its first 900000'
said '/c/later: was replaced meanwhile'
refuses 0 '3 kept changing' status
counts 3 'restored=4 changing=2' --restore --to /back s3://bucket/c
cap get /back/c/hot - | cmp - good || fail "the last good version is lost"
holds /back/c/moving/file moved
holds "$(cap find /back/c -path '*/later.moved-*/file')" second
cap rm -r /c /back

# A directory that is always where the backup is not: it lists /e, m, b and z in turn.
cap mkdir -p /e/m/b/z /e/m/b/escaping
cap put good /e/m/b/escaping/file
counts 0 copied=1 s3://bucket/e /e
cap put good /e/m/0
held 'PUT.*objects' -j 1 s3://bucket/e /e
for pass in 1 2 3 4; do
    inside mv /capstan/e/m/b/escaping /capstan/e
    cap put good /e/m/b/z/$pass
    faults 'PUT.*objects hold'
    rm "$s3/held"
    soon test -e "$s3/held"
    inside mv /capstan/e/escaping /capstan/e/m/b
    cap put good /e/m/$pass
    [ $pass != 4 ] || break
    faults 'PUT.*objects hold'
    rm "$s3/held"
    soon test -e "$s3/held"
done
ends 1
said '/e/m/b/escaping: kept being renamed'
lists s3://bucket/e 'complete incomplete'
cap rm -r /e

# --- a killed run is continued; a limit of the rate -------------------------------------
cap mkdir /k
for name in 1 2 3; do cap put good /k/$name; done
begun=$(date +%s%N)
held 'PUT.*runs.*/2:' -j 1 --rate 500k s3://bucket/k /k
[ $(($(date +%s%N) - begun)) -gt 2300000000 ] || fail "faster than --rate"
kill -9 "$watcher"
ends 137
cap backup --prune --keep 1 s3://bucket/k
lists s3://bucket/k unfinished
counts 0 'copied=[12] unchanged=[12]' s3://bucket/k /k

# --- pruning beside a backup that needs the objects of a removed run --------------------
echo 4 | cap put - /k/4
held 'PUT.*manifest' s3://bucket/k /k
cap rm /k/1 /k/2
counts 0 'runs_removed=1 bytes_removed=0' --keep 1 s3://bucket/k /k
said 'is under way'
ends 0
counts 0 failed=0 --verify s3://bucket/k
counts 0 'runs_removed=1 bytes_removed=1[0-9]{6}' --prune --keep 1 s3://bucket/k
lists s3://bucket/k complete
counts 0 verified=2 --verify s3://bucket/k

held 'PUT.*manifest' s3://bucket/k /k
cap backup --prune --manifest "$(cap backup --list s3://bucket/k | sed -n 's/  unfinished//p')" \
    s3://bucket/k
ends 1
said 'has pruned this run'
lists s3://bucket/k complete
faults 'PUT.*runs.*/1: 403'
refuses 1 403 backup s3://bucket/k /k

# --- pruning tells clusters and trees apart; packs are compacted ------------------------
mkdir pack
for i in $(seq 40); do seq 1000 >"pack/$i"; done
cap put -r pack /pack
counts 0 'copied=2 runs_removed=0' --keep 1 repo /k
counts 0 'copied=40 runs_removed=0' -j 1 --keep 1 repo /pack
refuses 1 'several clusters or trees' backup --restore repo
refuses 1 'several clusters or trees' backup --restore repo /k
inside sh -c 'rm /capstan/pack/??'
counts 0 'copied=0 runs_removed=1 bytes_removed=0' --keep 1 repo /pack
counts 0 "copied=9 bytes_removed=$((40 * $(wc -c <pack/1)))" --keep 1 repo /pack
counts 0 runs_removed=3 --prune --keep 1 repo
lists repo 'complete complete complete'
cap backup --restore --to /last repo /t
equals /last/t
refuses 1 '3 runs begin with' backup --prune --manifest 2 repo
counts 0 runs_removed=1 --prune --manifest "$(ls repo/runs | head -n 1)" repo
counts 0 unchanged=2 --restore repo /k

# --- damage is found, never restored, and healed as the messages say --------------------
counts 0 copied=2 small /k
for object in small/objects/*/*; do flip "$object" 1; done
counts 1 'verified=0 failed=2' --verify small
said '/k/3: small/objects'
said 'move it away'
counts 1 'restored=0 failed=2' --restore --to /damaged small
[ -z "$(cap ls /damaged/k)" ] || fail "damaged files were restored"
rm small/objects/*/*
counts 1 failed=2 --verify small
counts 0 copied=2 small /k
good=$run
truncate -s -1 "$(find small/objects -size +100)"
counts 1 failed=1 --verify --manifest last small
counts 0 copied=1 small /k
flip "small/runs/$run/1" 10
counts 1 failed=1 --verify --manifest last small
refuses 1 '--manifest picks another' backup --restore --to /none small
cap backup --restore --manifest "$good" --to /other small /k/4
refuses 1 "--prune --manifest $run" backup --prune --keep 1 small
[ -e "small/runs/$good/manifest" ] || fail "a damaged run has displaced an older one"
cap backup --prune --manifest "$run" small
counts 0 '' small /k
flip "small/runs/$run/manifest" 3
refuses 1 damaged backup --list small
refuses 1 '--manifest picks another' backup --restore small
counts 0 'copied=2' --keep 1 small /k
said 'its files are copied again'
lists small complete
counts 0 verified=2 --verify small

# An object that is put back still gives older runs its sound files.
counts 0 copied=9 -j 1 packed /pack
first=$run
object=$(echo packed/objects/*/*)
flip "$object" 1
mv "$object" away
counts 0 copied=9 packed /pack
mv away "$object"
counts 0 copied=0 packed /pack
counts 0 verified=9 --verify --manifest last packed
counts 1 'restored=8 failed=1' --restore --manifest "$first" --to /sound packed
