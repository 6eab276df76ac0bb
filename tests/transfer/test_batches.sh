#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Small files go in batches, with the same results as one by one: also where some of a
# batch are no plain case. With one job, all files of a command are one batch.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"

umask 022
cluster_up # one target, so that the counts do not depend on where a file lies
cd "$work"

write_tree() { # DIRECTORY SEED: `latest` is written last
    python3 - "$@" <<'END'
import os, random, sys
noise = random.Random(int(sys.argv[2]))
names = [f"{i % 3}/f{i}" for i in range(60)] + ["latest"]
for i, name in enumerate(names):
    path = os.path.join(sys.argv[1], name)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "wb") as file:
        file.write(noise.randbytes(noise.choice([0, 1, 4096, 8191, 8192, 70000])))
    os.utime(path, ns=(0, (10**9 + int(sys.argv[2]) * 100 + i) * 10**9 + 5))
END
}

has_bytes() { # PATH DIRECTORY
    rm -rf got
    cap get -r -j 1 "$1" got
    diff -r "$2" got || fail "$1 differs from $2"
}

# --- a file in a batch takes fewer requests than one by itself ---------------------
takes() { # REQUESTS ARG...: at most, for 200 files
    wanted=$1 before=$(counter requests)
    shift
    cap "$@" -j 1 >/dev/null
    taken=$(($(counter requests) - before))
    echo "$*: $taken requests"
    [ "$taken" -le "$wanted" ] || fail "$*: more than $wanted requests"
}
mkdir many
(cd many && seq 200 | xargs -n 200 sh -c 'for name; do echo 1 >"$name"; done' sh)
takes 900 put -r many /many
takes 1300 put -r many /
takes 300 get -r /many many-got
takes 1100 cp -r capstan:/many capstan:/many-copied
takes 1300 sync many capstan:/many-synced
takes 100 sync many capstan:/many-synced
takes 900 sync capstan:/many-synced many-synced
takes 900 clone /many /many-cloned
cap mv /many-cloned /many-moved # this waits out the leases from before the target's start
# The rename that publishes a clone is never refused for a lease of the clone's own threads.
mkdir -p few/a/b
touch few/1 few/a/2 few/a/b/3
cap put -r few /few
for jobs in 1 8; do
    before=$(counter busy)
    cap clone -j $jobs few few-$jobs >/dev/null
    [ "$(counter busy)" = "$before" ] || fail "clone -j $jobs has waited for a lease"
    has_bytes /few-$jobs few
done
# With absent files, and any mount on this host, rm would look at each file first.
takes 300 rm -r /many-copied
takes 300 import --no-mover many /many-imported
cap down --purge --root "$root"
cluster_up --servers 2

# --- put, cp and get --------------------------------------------------------------
write_tree tree 1
cp -r tree first
cap put -r -j 1 tree /
cap put -r --stripe-size 4k tree /striped
has_bytes /tree tree
has_bytes /striped tree
cap cp -rp -j 1 tree capstan:/kept
cap cp -rp capstan:/kept capstan:/within
cap cp -rp -j 1 capstan:/within kept
same tree kept

# Over a mode, a symbolic link, a version's files, and what a killed command has left.
cap chmod 600 /tree/0/f0
cap clone /tree/1 /version >/dev/null
echo old | cap put - /behind
ln -s ../../behind link
cap cp -r link capstan:/tree/2/f2
cap cp -p tree/latest capstan:/tree/0/.capstan-sync-00000000-1-1
write_tree tree 2
cap put -r -j 1 tree /
has_bytes /tree tree
has_bytes /version first/1
reads /behind tree/2/f2
cap cp -p capstan:/tree/0/f0 mode
[ "$(stat -c %a mode)" = 600 ] || fail "the mode was not handed on"

# --- clone and rm -----------------------------------------------------------------
for from in tree striped; do
    cap clone -j 1 /$from /$from-clone >/dev/null
    [ "$(cap tier status /$from-clone | grep -c '^sealed ')" -ge 60 ] || fail "not all are sealed"
done
has_bytes /striped-clone first
[ "$(cap rm -rv -j 1 /tree /striped /striped-clone | wc -l)" = 195 ] || fail "rm -v"
refuses 1 'No such file' stat /striped
reads /tree-clone/0/f3 tree/0/f3

# --- sync: new directories come first; a conflict stops nothing else --------------------
write_tree run 3
syncs '61 0 0' -j 1 --verify run capstan:/run
syncs '61 0 0' -j 1 --verify capstan:/run out
same run out
[ -z "$(find out -type f -newercc out/latest)" ] || fail "latest came early"
write_tree run 4
syncs '61 0 0' run capstan:/run
syncs '0 61 0' run capstan:/run
syncs '61 0 0' capstan:/run out
same run out

write_tree run 5
echo edited | cap put - /run/1/f1
refuses 1 '/run/1/f1: conflict' sync -j 1 run capstan:/run
reads /run/latest run/latest
reads /run/2/f59 run/2/f59
[ -z "$(cap find /run -name '.capstan-*')" ] || fail "temporary names are left"

# --- few descriptors mean fewer jobs ----------------------------------------------
for limit in 40 64; do
    for sides in "run capstan:/few-$limit" "capstan:/few-$limit few-$limit"; do
        # shellcheck disable=SC2086 # two operands
        timeout 300 prlimit --nofile=$limit "$capstan" sync -j 16 $sides || fail "$limit descriptors"
    done
    same run few-$limit
done

# --- each error names its own file, on a line of its own --------------------------
cap quota set "$(id -u)" --bytes 1k >/dev/null
cap quota scan >/dev/null
refuses 1 'Disk quota exceeded' put -r -j 8 run /full
sed 's,^capstan: /full/\([^:]*\): [^/]*Disk quota exceeded[^/]*$,\1,' said | sort >named
(cd run && find . -type f -size +0 -printf '%P\n') | sort | diff - named || fail "other files are named"
refuses 1 'Disk quota exceeded' sync run capstan:/full
! grep capstan-sync said || fail "a temporary name is given"
cap quota remove "$(id -u)" >/dev/null
cap quota scan >/dev/null

# --- the origins of absent files, in a batch --------------------------------------
imports '61 0 0' first /imported
cp -r first first-copy
cap cp -r capstan:/run/. first
for name in 0/f3 1/f4 2/f59 latest; do reads /imported/$name first-copy/$name; done

# --- pack replaces them too, on this machine --------------------------------------
cap pack --shards 1 --format raw first-copy packed
cp -r packed packed-copy
imports '2 0 0' packed /packed
cap pack --shards 1 --format raw run packed
for name in index shard-000000; do reads /packed/$name packed-copy/$name; done
cap fsck >/dev/null
cap down --root "$root"
cp -r packed unimported
refuses 0 'none is fetched first' pack --timeout 1 --shards 1 --format raw first-copy unimported
diff -r unimported packed-copy || fail "pack needs a cluster"
cp -r packed packed-before
refuses 1 'remove it first' pack --timeout 1 --shards 1 --format raw first-copy packed
diff -r packed packed-before || fail "pack has replaced what may be an origin"
rm -r packed
cap pack --timeout 1 --shards 1 --format raw first-copy packed
