#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Archives that outlive their cluster, and imports that follow their source.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"
cd "$work"

has() {
    [ "$(cap ls "$1" | xargs)" = "$2" ] || fail "$1 has $(cap ls "$1" | xargs), not $2"
}

# Of each name: mode and number of names, and, but for links, the time
attributes() {
    cap find "$1" -print0 | sort -z | xargs -0 -n 1 "$capstan" stat --json | python3 -c '
import json, re, sys
for text in re.findall(r"(?ms)^{.*?^}", sys.stdin.read()):
    row = json.loads(text)
    print(ascii(row["path"][len(sys.argv[1]):]), row["type"], row["mode"],
          row["type"] == "file" and row["nlink"], row["type"] != "symlink" and row["mtime_ns"])' "$1"
}

manifests() {
    find "$1" -name '*.manifest' -printf '%f\n' | sort
}

# --- a rebuilt cluster gives the same numbers again -------------------------------------
cluster_up
mkdir old
for model in first other; do
    cap mkdir /run
    echo $model | cap put - /run/model
    cap tier archive --no-mover --to old /run
    cap down --root "$root"
    find "$root"/s?/t? -mindepth 1 -delete
    cluster_up
done
[ "$(cat old/*/run/model.* | xargs)" = 'first other' ] || fail "$(grep -r '' old/*/run)"
ls old/*/run/model.*-2
refuses 0 'has 2 manifests' import old /back
holds /back/run/model other
imports '1 0 0' --manifest "$(manifests old | head -n 1)" old /back
holds /back/run/model first
refuses 1 'has no manifest' import --manifest 1999 old /back
cap rm -r /back

# --- the whole tree, from a directory and from S3 ---------------------------------------
s3_up
make_source tree
odd=$(printf 'tree/a b/caf\351\t%%41\nx')
echo odd >"$odd"
echo long >"tree/$(printf %0250d 0)"
mkdir tree/void
ln -s 'a b/é+1' tree/latest
cap mkdir /t
cap sync tree capstan:/t/run
cap chmod 0777 /t/run/small
cap chmod 0400 /t/run/big
cap chmod 2750 '/t/run/a b'
cap clone --read-only /t/run /t/v1
attributes /t >before
[ "$(wc -l <before)" = 21 ] || fail "the tree is not as meant: $(cat before)"
mkdir archive links
ln -s t/run links/way
cap sync links capstan:/
for to in s3://bucket/archive archive; do
    refuses 0 '6 archived' tier archive --to $to /way/ /t/./run/../v1
done
cap tier archive --to archive /t/
count=$(manifests archive | wc -l)
refuses 0 '12 unchanged' tier archive --to archive /t
[ "$(manifests archive | wc -l)" = "$count" ] || fail "the same manifest was written again"
[ "$(find archive -type f ! -path '*/.capstan-archive/*' -printf x | wc -c)" = 6 ] ||
    fail "hard links have objects of their own"
cap tier release /t
cap down --root "$root" --purge
cluster_up
for from in archive s3://bucket/archive; do
    imports '14 0 0' $from /back
    imports '0 14 0' $from /back
    attributes /back/t | diff before - || fail "$from gives other attributes"
    rm -rf got
    cap sync capstan:/back/t/v1 got
    same tree got
    cap tier release /back
    reads /back/t/run/latest 'tree/a b/é+1'
    cap rm -r /back
    imports '2 0 0' --exclude v1/ --include '{big,small}' $from /some
    has /some/t run
    has /some/t/run 'big small'
    cap rm -r /some
done

# --- later runs, a killed one, and damage -----------------------------------------------
mkdir later
cap mkdir -p /r/last
echo 1 | cap put - /r/last/shard
echo 1 | cap put - /r/gone
cap tier archive --to later /r
cap rm -r /r/last /r/gone
echo 2 | cap put - /r/last
cap tier archive --to later /r
echo plain >later/note
cap import later /later
has /later 'note r'
has /later/r 'gone last'
holds /later/r/last 2
cap import --delete --manifest last later /later
has /later/r last
echo mine | cap put - /later/r/gone
refuses 0 'gone: skipped' import later /later
holds /later/r/gone mine

echo 3 | cap put - /r/new
cap tier archive --to later /r
rm later/*/.capstan-archive/"$(manifests later | tail -n 1)"
refuses 0 'no manifest names 1 objects' import later /killed
holds /killed/r/new 3
flip later/*/.capstan-archive/"$(manifests later | head -n 1)" 30
refuses 1 'is damaged' import later /damaged
holds /damaged/r/gone 1
refuses 1 'is damaged' import --delete later /killed
holds /killed/r/gone 1
[ "$(cap find /damaged -name 'shard.*' | wc -l)" = 1 ] || fail "an object has no name"
rm later/*/r/last.*
refuses 1 'is gone, so there is no r/last' import later /lost

# What only looks like an archive is a dataset.
mkdir -p hashed/0123456789abcdef/void
echo x >hashed/0123456789abcdef/x.1000000000002
imports '1 0 0' --no-mover hashed /hashed
has /hashed/0123456789abcdef 'void x.1000000000002'

# --- import --delete after a version was archived, and after a link has moved ----------
mkdir v1 v2 v3 versions
echo one | tee v1/changed v1/removed v1/same v2/b >v3/c
ln -s v1 current
cap import current /train
cap clone --read-only /train /train-v1
cap tier archive --to versions /train-v1
echo second >v1/changed
rm v1/removed
imports '1 1 0' --delete current /train
has /train 'changed same'
holds /train/changed second
cap tier release /train-v1
holds /train-v1/changed one
holds /train-v1/removed one
ln -sfn v2 current
cap import --no-mover --delete ./current/ /train
has /train b
refuses 0 "1 files stay that other repositories" import --no-mover --delete v3 /train
has /train 'b c'

# A time in whole seconds is trusted only when a rewrite could no longer have it.
second=$(date +%s)
touch -d "@$second" v3/c
cap import v3 /coarse
holds /coarse/c one
[ "$(date +%s)" -ge $((second + 2)) ] || fail "a file was fetched within its second"

mkdir -p hub/blobs hub/snapshot
echo weights >hub/blobs/1f
ln -s ../blobs/1f hub/snapshot/model
ln -s ../blobs hub/snapshot/all
refuses 0 --copy-links import hub/snapshot /model
imports '2 0 0' --copy-links --delete hub/snapshot /followed
imports '0 2 0' --copy-links hub/snapshot /followed
holds /followed/model weights
holds /followed/all/1f weights
cap fsck
