#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan sync --hosts with large files, and with hosts that fail. The agent runs its
# shell here.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"

s3_up
cluster_up --servers 2
cd "$work"
faults_library
cat >agent <<'END'
#!/bin/sh
cd "${0%/*}"
case $1 in
mute) echo 'capstan part: here' && exec sleep 300 ;;
stuck*) echo $$ >"$1/pid" && FAULTS=$PWD/$1 LD_PRELOAD=$PWD/faults.so exec sh ;;
*) env -i PATH="$PATH" sh | while read -r line; do
    echo "$line" >>"host-$1"
    echo "$line"
done ;;
esac
END
chmod +x agent

shared() { # SOURCE DEST: both hosts copy ranges, and none fails
    rm -f host-*
    syncs '2 0 0' --hosts one,two --agent "$work/agent" "$@" 2>said
    [ ! -s said ] || fail "sync $*: $(cat said)"
    for host in one two; do
        grep -q 'part: [0-7] 0 [0-9]' host-$host || fail "$host has copied no range of $1"
    done
}

mkdir tree small
echo 1 >small/a
head -c 17000001 /dev/urandom >"tree/it's big"
chmod 444 "tree/it's big"
echo data | dd of=tree/sparse bs=1M seek=5 status=none
truncate -s 9M tree/sparse
shared tree capstan:/tree
shared capstan:/tree out
same tree out
[ "$(stat -c %a "out/it's big")" = "$(stat -c %a "tree/it's big")" ] || fail "the mode differs"
[ "$(du -k out/sparse | cut -f 1)" -lt 1024 ] || fail "the holes are filled"
shared capstan:/tree s3://bucket/tree
[ "$(grep -c '^POST.*uploadId' "$s3/log")" = 2 ] || fail "not one upload for each file"
shared s3://bucket/tree capstan:/back
syncs '2 0 0' capstan:/back back
same tree back
syncs '0 2 0' capstan:/tree out
syncs '0 2 0' capstan:/back s3://bucket/tree

faults 'partNumber=2 403'
refuses 0 'this host tries it' sync --hosts one --agent "$work/agent" capstan:/tree s3://bucket/again
syncs '0 2 0' --verify capstan:/tree s3://bucket/again

# --- hosts that die or fall silent in the middle, side by side ----------------------
cap sync --hosts mute --agent "$work/agent" small capstan:/small >mute.log 2>&1 &
copies=$!
for signal in KILL STOP; do
    mkdir stuck$signal
    : >stuck$signal/slow
    cap sync --progress --hosts stuck$signal,one --agent "$work/agent" "capstan:/tree/it's big" \
        $signal >$signal.log 2>&1 &
    copies="$copies $!"
    soon test -e stuck$signal/waiting
    ln $signal/.capstan-sync-* stuck$signal/open
    kill -$signal "$(cat stuck$signal/pid)"
done

# --- commits have the checksums of files that the hosts have copied in ranges ---
for repository in committed s3://bucket/committed; do
    cap mkdir -p /kept/new
    cap put "tree/it's big" /kept/new/big
    watch --hosts one,two --agent "$work/agent" capstan:/kept $repository
    kill -USR1 "$watcher"
    cap commit --wait /kept
    cap commits --verify $repository
    syncs '1 0 0' --hosts one,two --agent "$work/agent" $repository capstan:/again
    cap rm -r /again
done

for copy in $copies; do
    wait "$copy" || fail "a lost host has failed the sync: $(cat ./*.log)"
done
grep 'mute: does not answer' mute.log
grep 'copied in [0-9]* s' STOP.log
for signal in KILL STOP; do
    grep "stuck$signal: .*the other hosts copy its part" $signal.log
    echo late | dd of=stuck$signal/open conv=notrunc status=none
    cmp "tree/it's big" "$signal/it's big"
done
cap down --root "$root"
watcher=
