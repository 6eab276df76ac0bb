#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan sync beside a mount: sides that overlap, origins in the cluster, and files that
# programs keep open or overwrite in place.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"

umask 022
cluster_up
cd "$work"
mkdir -p scratch/mnt
[ -w /dev/fuse ] || skip "no /dev/fuse"
"$capstan" mount scratch/mnt || fail "mount"
trap 'exec 3>&- 4>&- 5>&-; "$capstan" umount "$work/scratch/mnt" || :; sync_end' EXIT
mnt=scratch/mnt

# --- sides that overlap -------------------------------------------------------------
mkdir -p $mnt/both/sub
echo 1 >$mnt/both/sub/a
for sides in "capstan:/both scratch" "$mnt/both capstan:/" "capstan:/both $mnt/both" \
    "capstan:/both $mnt/both/sub" "capstan:/both $mnt/both/new/deep" \
    "$mnt/both capstan:/both/sub/new" "--delete capstan:/both/sub $mnt/both" \
    "--watch capstan:/both $mnt/both/new"; do
    # shellcheck disable=SC2086 # several words
    refuses 1 'one side lies inside the other' sync $sides
done
refuses 1 'one side lies inside the other' import --no-mover $mnt/both /both/new
[ "$(cap find / | xargs)" = '/ /both /both/sub /both/sub/a' ] || fail "$(cap find /)"
quietly '1 0 0' --exclude /backup capstan:/both $mnt/both/backup
quietly '0 1 0' --exclude /backup capstan:/both $mnt/both/backup
[ "$(python3 -c 'import os; print(os.listxattr("scratch/mnt/both/sub/a"))')" = '[]' ] ||
    fail "a mount lists records"

# --- a file is overwritten in place, and keeps its size and time --------------------
mkdir $mnt/labels
for text in cat dog; do
    echo $text >label
    touch -d @1000000000.5 label
    sleep 0.05 # a tick of the kernel's clock
    cp -p label $mnt/labels/
    quietly '1 0 0' capstan:/labels labels
done

# --- origins ------------------------------------------------------------------------
# A repository on the mount. The cluster's own names lead to the origins too.
mkdir own
for name in synced deleted put; do echo "old $name" >own/$name; done
mkdir own/below
mkdir own/moved
for name in removed below/removed index replaced stays moved/a renamed; do echo "old $name" >own/$name; done
quietly '10 0 0' own capstan:/own
cp -r own own-old
imports '10 0 0' --no-mover scratch/mnt/own /from-own
echo 'new, synced' >own/synced
rm own/deleted
refuses 1 'stays: kept, for it is the only copy' mv /own/put /own/stays
reads /own/stays own-old/stays
refuses 1 'moved/a: kept, for it is the only copy' mv /own/moved /away
cap mover --background scratch/mnt/own
must_be absent /from-own/synced
quietly '1 8 1' --delete own capstan:/own
must_be absent /from-own/put
put 'new put' /own/put
must_be absent /from-own/replaced
cap mv /own/put /own/replaced
cap mv /own/moved /own/renamed /both
cap rm /own/removed
cap rm -r /own/below
must_be absent /from-own/index
cap pack --shards 1 --format raw own-old capstan:/own
for name in synced deleted put removed below/removed index replaced moved/a renamed; do
    reads /from-own/$name own-old/$name
done
cap mover --stop scratch/mnt/own

# --- open files ---------------------------------------------------------------------
mkdir $mnt/run $mnt/run/paused
for name in metrics.jsonl paused/last.ckpt state.h5 latest; do echo 1 >$mnt/run/$name; done
checkpoint() { # STEP
    mkdir "$mnt/run/step-$1"
    echo "$1" >"$mnt/run/step-$1/shard"
    echo "$1" >$mnt/run/latest
}
quietly '4 0 0' capstan:/run run
quietly '4 0 0' capstan:/run plain
watch --interval 200 capstan:/run run

# A file that stays open holds no checkpoint back, whatever its name.
exec 4>$mnt/run/metrics.jsonl 5>$mnt/run/state.h5
echo row >&4
echo row >&5
checkpoint 2
soon has_text 2 run/latest
has_text row run/state.h5 || fail "an open file has not gone out with the checkpoint"
exec 5>&-

# A large file never rests: its header counts the records behind it, as in netCDF.
python3 - $mnt/run/history run/history <<'END' || fail "the history"
import os, pathlib, sys, time
fd, exported = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT), pathlib.Path(sys.argv[2])
os.write(fd, bytes(9 << 17))
count, seen, deadline = 0, set(), time.monotonic() + 200
while len(seen) < 2:
    assert time.monotonic() < deadline, "it is not exported"
    count += 1
    os.write(fd, b"%09d\n" % count)
    os.pwrite(fd, b"%09d" % count, 0)
    time.sleep(0.05)
    if exported.exists():
        data = exported.read_bytes()
        records = [int(line) for line in data[9 << 17:].split()]
        assert records == list(range(1, len(records) + 1))
        assert len(records) - int(data[:9].strip(b"\0") or 0) in (0, 1)
        seen.add(len(records))
END
cap commit --wait /run
cap commits --verify run
[ ! -e run/.capstan-commits/aside ] || fail "its own file was taken for another's"

# A writer pauses, for longer than a file that is open holds others back.
exec 3>$mnt/run/paused/last.ckpt
printf half >&3
sleep 5
has_text 1 run/paused/last.ckpt || fail "half a file has replaced a whole one"
refuses 1 'has not closed it' sync capstan:/run/paused run/paused
kill -9 "$watcher"
refuses 1 'has not closed it' sync capstan:/run run
watch --interval 200 capstan:/run run 3>&- # or the watcher would keep the file open
echo ' and the rest' >&3
exec 3>&-
soon has_text 'half and the rest' run/paused/last.ckpt

kill -9 "$watcher"
watcher=
checkpoint 4
refuses 1 'metrics.jsonl: a program has emptied it' sync capstan:/run plain
has_text 4 plain/latest || fail "a log has held a checkpoint back"
