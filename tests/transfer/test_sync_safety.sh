#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan sync keeps what people have: conflicts, imports that are synced back, times in
# whole seconds, the guards of --delete; and its options that select files.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"

umask 022
cluster_up
cd "$work"

has() { # TEXT FILE...: one after the other
    text=$1
    shift
    [ "$(cat "$@" | xargs)" = "$text" ] || fail "$*: '$(cat "$@" | xargs)', not '$text'"
}

lists() { # DIRECTORY NAMES: all below it
    names=$(cd "$1" && find . -mindepth 1 -printf '%P\n' | LC_ALL=C sort | xargs)
    [ "$names" = "$2" ] || fail "$1 has '$names', not '$2'"
}

# Local files get their times from a clock that lags by up to a tick of the kernel.
next_tick() {
    sleep 0.05
}

# --- conflicts --------------------------------------------------------------------
mkdir both
echo 1 | tee both/a both/b both/c >both/gone
quietly '4 0 0' both capstan:/both
put 2 /both/a
quietly '1 3 0' capstan:/both both
put ours /both/a
next_tick
echo theirs | tee both/a >both/b
rm both/gone
put new /both/c
refuses 1 'both/a: conflict: has changed since' sync capstan:/both both
said 'both/b: conflict: has changed since'
said 'both/gone: conflict: has been removed'
has 'theirs theirs new' both/a both/b both/c
refuses 1 '/both/a: conflict' sync both capstan:/both
[ "$(cap get /both/a -; cap get /both/b -)" = "$(printf 'ours\ntheirs')" ] || fail "inwards"
cap rm /both/gone
quietly '0 2 0' --update capstan:/both both
quietly '1 2 0' --overwrite capstan:/both both
has ours both/a
put renamed /both/next
cap mv /both/next /both/a
next_tick
echo later >both/a
refuses 1 'both/a: conflict: is newer than its source' sync capstan:/both both
has later both/a
quietly '1 2 0' --overwrite capstan:/both both
rm -r both
quietly '3 0 0' capstan:/both both
for i in $(seq 9); do cap sync capstan:/both/a "copy-$i" >/dev/null; done
put more /both/a
quietly '1 0 0' capstan:/both/a copy-9

# --- an editor that renames --------------------------------------------------------
mkdir code
echo 1 | tee code/settings code/linked >code/both
ln -s one code/link
touch -hd '1 hour ago' code/*
quietly '4 0 0' code capstan:/code
for name in settings both; do
    put edited /code/next
    cap mv /code/next /code/$name
done
ln -s two link
for name in link linked; do cap cp -r link capstan:/code/$name; done
next_tick
echo later >code/both
refuses 1 '/code/both: conflict: has changed since' sync code capstan:/code
for name in settings link linked; do said "/code/$name: conflict: is newer"; done
holds /code/settings edited
holds /code/both edited
syncs '4 0 0' --overwrite code capstan:/code
holds /code/settings 1
# An older file that was there before the first sync is replaced.
put old /code-2
cap mkdir /first
cap mv /code-2 /first/both
next_tick
echo newer >code/both
refuses 0 'both: replaced: no earlier sync' sync code capstan:/first

# --- an imported tree goes back ---------------------------------------------------
mkdir -p data/class
echo old | tee data/labels data/class/withdrawn data/mine >data/ours
ln -s labels data/current
imports '5 0 0' --no-mover data /data
put mine /data/mine
put ours /data/ours
put added /data/added
echo corrected | tee data/labels >data/ours
ln -sfn ours data/current
rm -r data/class
refuses 1 'data/labels: skipped: has changed' sync capstan:/data data
said 'class/withdrawn: skipped: has been removed'
said 'data/ours: conflict'
said 'data/current: conflict'
lists data 'added current labels mine ours'
has 'added corrected corrected mine' data/added data/current data/labels data/mine

# --- two versions in one second ---------------------------------------------------
second=@$(($(date +%s) + 600)) # as a file server's clock may have it
mkdir coarse
for version in 1 2; do
    echo $version >coarse/f
    touch -d "$second" coarse/f
    quietly '1 0 0' coarse capstan:/coarse
done
quietly '0 1 0' coarse capstan:/coarse
second=$(date +%s)
for version in 3 4; do
    echo $version >fine
    touch -d "@$second.$version" fine
    cap cp -p fine capstan:/fine
    quietly '1 0 0' capstan:/fine lustre
    touch -d "@$second" lustre/fine
done
quietly '0 1 0' capstan:/fine lustre
has 4 lustre/fine

# Somebody writes over an export in its own second. On a slow machine no try may fit into that.
for try in 1 2 3; do
    put 5 /fine
    cap sync --overwrite capstan:/fine lustre-$try >/dev/null
    second=$(stat -c %Y lustre-$try/fine)
    echo 6 >lustre-$try/fine
    touch -d "@$second" lustre-$try/fine
    [ "$(stat -c %Z lustre-$try/fine)" -lt $((second + 3)) ] || continue
    refuses 1 'fine: conflict' sync capstan:/fine lustre-$try
    has 6 lustre-$try/fine
    quietly '1 0 0' --overwrite capstan:/fine lustre-$try
    has 5 lustre-$try/fine
    break
done

# The same, and the cluster's file changes too; for a file of a batch, and a large one.
mkdir twins-1
second=@$(($(date +%s) + 600))
for size in 1 1000000; do
    for name in edited kept; do head -c $size /dev/zero >twins-1/$name-$size; done
done
touch -d "$second" twins-1/*
quietly '4 0 0' twins-1 capstan:/twins-1
for size in 1 1000000; do
    head -c $size /dev/zero | tr '\0' x >twins-1/edited-$size
    for name in edited kept; do put ours /twins-1/$name-$size; done
done
touch -d "$second" twins-1/*
refuses 1 'edited-1: conflict' sync capstan:/twins-1 twins-1
said 'edited-1000000: conflict'
has 'ours ours x' twins-1/kept-* twins-1/edited-1

# --- --delete ---------------------------------------------------------------------
mkdir -p unmounted/dir
refuses 1 'nothing is deleted: unmounted has no files' sync --delete unmounted capstan:/both
mv data mounted
mkdir data
refuses 1 'has no files' import --no-mover --delete data /data
cap mkdir /none
refuses 1 'has no files' sync --watch --delete capstan:/none both
lists both 'a b c'
refuses 1 '3 files would go, and --max-delete allows 2' \
    sync --delete --max-delete 2 capstan:/coarse both
quietly '0 1 3' --delete --max-delete 3 capstan:/coarse both
refuses 1 'belongs to the directories of a cluster' sync --delete capstan:/coarse "$work"
refuses 1 'lies in the directories of a cluster' sync --delete capstan:/none "$root/s1/t1/objects"
mkdir -p store/archive
cap tier archive --to store/archive /coarse >/dev/null
refuses 1 'belongs to an archive' sync --delete capstan:/coarse store
refuses 1 'belongs to an archive' sync --delete capstan:/both "$(echo store/archive/*)"
: >store/extra
quietly '0 1 1' --delete --exclude /archive capstan:/coarse store

# --- names that are no directories ------------------------------------------------
for name in s3:/b/run S3://b/run remote:b/run; do
    refuses 1 'write ./ before' sync capstan:/coarse $name
done
quietly '1 0 0' capstan:/coarse ./remote:b
quietly '0 1 0' capstan:/coarse remote:b
quietly '0 0 0' --if-exists missing capstan:/made
cap stat /made >/dev/null

# --- --include and --exclude ------------------------------------------------------
mkdir -p run/a/tmp run/b run/tmp
for name in x.pt x.log a/y.pt a/é.bin a/tmp/z.pt b/tmp tmp/t.pt; do echo 1 >"run/$name"; done
cap sync run capstan:/run >/dev/null
selects() { # NAMES OPTION...
    wanted=$1
    shift
    rm -rf picked
    cap sync "$@" capstan:/run picked >/dev/null
    lists picked "$wanted"
}
selects 'a a/y.pt a/é.bin b b/tmp x.pt' --exclude tmp/ --exclude '*.log'
selects 'a a/tmp a/tmp/z.pt a/y.pt x.pt' --exclude '/tmp/**' --include '*.pt'
selects 'a a/é.bin x.log' --exclude '*' --include '?.{bin,log}'
selects 'a a/tmp a/tmp/z.pt x.log x.pt' --include '/[!a-w].*' --include 'a/**/z.pt'
refuses 2 'wrong [...] or {...}' sync --include '{a' run capstan:/run
mkdir picked/old
touch picked/old/keep.log picked/old/go
cap sync --delete --exclude '*.log' --exclude tmp capstan:/run picked >/dev/null
lists picked 'a a/tmp a/tmp/z.pt a/y.pt a/é.bin b old old/keep.log x.log x.pt'
imports '2 0 0' --no-mover --exclude tmp --include '*.pt' run /picked

# --- links that leave the tree ----------------------------------------------------
mkdir -p hub/blobs hub/snapshot
echo weights >hub/blobs/1f
ln -s ../blobs/1f hub/snapshot/model
ln -s ../blobs hub/snapshot/all
refuses 0 '2 symbolic links point outside it' sync hub/snapshot capstan:/links
refuses 0 'no part of the version' clone /links /links-1
quietly '2 0 0' --copy-links hub/snapshot capstan:/model
quietly '0 2 0' -L hub/snapshot capstan:/model
quietly '1 0 0' hub/snapshot/model capstan:/single
reads /model/all/1f hub/blobs/1f
reads /single/model hub/blobs/1f
imports '2 0 0' -L hub/snapshot /imported
reads /imported/model hub/blobs/1f
ln -s . hub/snapshot/loop
rm hub/blobs/1f
refuses 1 'model: is a symbolic link that leads nowhere' sync -L --delete hub/snapshot capstan:/model
said 'loop: Too many levels'
cap stat /model/model >/dev/null

# --- a link takes the place of a changed file --------------------------------------
mkdir linked
echo 1 | tee linked/changed >linked/kept
quietly '2 0 0' linked capstan:/linked
put edited /linked/changed
ln -sf elsewhere linked/changed
ln -sf elsewhere linked/kept
refuses 1 '/linked/changed: conflict: has changed since' sync linked capstan:/linked
said '/linked/kept: replaced'
[ "$(cap get /linked/changed -)" = edited ] || fail "the edited file is lost"
quietly '1 1 0' --overwrite linked capstan:/linked

# --- a file is renamed over one of its size and time ------------------------------
for tree in unpacked-1 unpacked-2; do
    mkdir $tree
    for name in A B C; do echo $name >$tree/$name; done
    touch -d '2020-01-01 12:00:00.5' $tree/*
done
imports '3 0 0' unpacked-1 /unpacked-1
cap mv /unpacked-1/B /unpacked-1/A
cap sync --delete capstan:/unpacked-1 unpacked-1 >/dev/null
has 'B C' unpacked-1/*
quietly '3 0 0' unpacked-2 capstan:/unpacked-2
mv unpacked-2/B unpacked-2/A
quietly '1 1 1' --delete unpacked-2 capstan:/unpacked-2
reads /unpacked-2/A unpacked-2/A

# Without --delete: inwards also from elsewhere, and outwards.
echo D >elsewhere
touch -r unpacked-2/A elsewhere
mv elsewhere unpacked-2/C
quietly '1 1 0' unpacked-2 capstan:/unpacked-2
reads /unpacked-2/C unpacked-2/C
quietly '2 0 0' capstan:/unpacked-2 unpacked-3
cap mv /unpacked-2/C /unpacked-2/A
cap sync capstan:/unpacked-2 unpacked-3 >/dev/null
has 'D D' unpacked-3/*

# --- get and cp replace the origin of an absent file ------------------------------
mkdir -p origins other
for name in got linked hard kept; do echo "old $name" >origins/$name; done
cp -r origins origins-old
ln origins/hard other/name
imports '4 0 0' origins /origins
put new /new
ln -s nowhere other/linked
cap cp -r other/linked capstan:/linked-to
cap get /new origins/got
cap cp -r capstan:/linked-to origins/linked
refuses 0 'overwritten in place' get /new other/name
has 'new new' origins/got origins/hard
must_be absent /origins/kept
for name in got linked hard; do reads /origins/$name origins-old/$name; done

# A file of the cluster is no origin for its name, size and time alone.
mkdir withdrawn
for name in itself twin other; do echo "old $name" >withdrawn/$name; done
quietly '3 0 0' withdrawn capstan:/twins
imports '3 0 0' withdrawn /withdrawn
rm withdrawn/twin
put new /twins/twin
rm -r withdrawn
put new /withdrawn/itself
must_be absent /withdrawn/other

# --- an export of what was imported through links ---------------------------------
mkdir -p through/blobs/shards through/tree
echo 1 | tee through/blobs/model >through/blobs/shards/0
ln -s ../blobs/model ../blobs/shards through/tree
imports '2 0 0' -L through/tree /through
quietly '0 2 0' capstan:/through through/tree
quietly '0 2 0' --verify capstan:/through through/tree
echo 22 >through/blobs/model
refuses 0 'model: skipped: has changed' sync capstan:/through through/tree
[ -L through/tree/model ] && [ -L through/tree/shards ] || fail "a link was replaced"

# --- --delete, and what is reached through links, patterns or the cluster ---------
mkdir -p cache/blobs cache/snapshot
echo weights | tee cache/blobs/1f >weights
ln -s ../blobs/1f cache/snapshot/model
imports '1 0 0' -L cache/snapshot /cached
quietly '1 0 1' --delete capstan:/single cache/blobs
reads /cached/model weights
refuses 2 'are unsupported' sync --delete --exclude '{{.*\.bin}}' cache capstan:/cached
refuses 2 'are unsupported' sync --delete --exclude '[\d]*' cache capstan:/cached
mkdir -p selected/empty
cap sync --delete --include model capstan:/single selected >/dev/null
lists selected 'empty model'
refuses 1 'mount it, or make it with' tier archive --no-mover --to shelf /unpacked-2
mkdir -p shelf
cap tier archive --no-mover --to shelf /unpacked-2 >/dev/null
cap sync shelf capstan:/shelf >/dev/null
refuses 1 'belongs to an archive' sync --delete selected capstan:/shelf

# --- what cannot be read stops nothing else ---------------------------------------
mkdir -p disk/lost+found
for i in $(seq 40); do echo 1 >"disk/private-$i"; done
chmod 0 disk/*
echo 1 >disk/shard
without_privileges
refuses 1 'lost+found: Permission denied' sync disk capstan:/disk
reads /disk/shard disk/shard
quietly '0 1 0' --exclude lost+found --exclude 'private-*' disk capstan:/disk
quietly '0 1 0' capstan:/disk disk
chmod 700 disk/lost+found

# While no watcher runs, a directory comes back. A person's removal stays in force.
mkdir -p back/d && echo 1 >back/d/one && echo 2 >back/unwanted && echo 3 >back/stays
cap sync back capstan:/back
watch --delete capstan:/back back
cap mv /back/d /away
for name in first second; do
    put $name /back/$name
    cap commit --wait /back
done
rm back/unwanted
for name in third fourth; do
    kill -KILL "$watcher"
    soon test ! -d "/proc/$watcher"
    [ $name = third ] || cap mv /away /back/d
    watch --delete capstan:/back back
    put $name /back/$name
    cap commit --wait /back
done
has_text 1 back/d/one || fail "a directory that has come back is not exported"
[ ! -e back/unwanted ] || fail "a file that a person has removed is exported again"
echo "ok: names that come back"
