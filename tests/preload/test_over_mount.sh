#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The preload library where its prefix is a mount: over_mount.py, which a local directory passes
# too, and the model of names and files.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
# shellcheck source=tests/posix/lib.sh
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
check=$top_srcdir/tests/preload/over_mount.py
seed=${CAPSTAN_SEED:-$$}
echo "seed $seed"
cluster_up --servers 1 --targets 2 --stripe-size 65536
mkdir "$work/oracle"
python3 "$check" local "$work" "$work" || fail "a local directory"
mount_up "$work/other"
for way in default close-to-open pages lazy; do
    export CAPSTAN_PREFIX="$work/$way"
    if [ "$way" = default ]; then mount_up "$work/$way"; else mount_up "$work/$way" "--$way"; fi
    preloaded python3 "$check" "$way" "$work/$way" "$work/other" || fail "$way"
    preloaded "$top_builddir/tests/posix/model" "$work/$way" "$work/oracle" "$seed" 3 200 ||
        fail "$way: the model"
    seed=$((seed + 1000))
done

# The prefix shows one directory of the cluster.
mkdir "$work/other/part" "$work/bound"
echo outside >"$work/other/name"
echo inside >"$work/other/part/name"
[ "$(CAPSTAN_PREFIX=$work/other/part preloaded cat "$work/other/part/name")" = inside ] ||
    fail "a prefix inside a mount leads to another file"
if unshare -m true 2>/dev/null; then
    [ "$(unshare -m sh -c 'mount --bind "$1" "$2" && CAPSTAN_PREFIX=$2 LD_PRELOAD=$3 cat "$2/name"' \
        - "$work/other/part" "$work/bound" "$preload")" = inside ] ||
        fail "a directory that is bound at the prefix leads to another file"
else
    echo "left out: bind mounts, which need root"
fi

# A job's own cluster hides the mount of another.
sed 's/^\(cluster\|id\): .*/\1: 0123456789abcdef/' "$root/cluster.yaml" >"$work/another.yaml"
CAPSTAN_CLUSTER=$work/another.yaml preloaded ls "$work/lazy/lazy" 2>"$work/out" &&
    fail "the mount serves a program of another cluster"
grep -q 'not the cluster' "$work/out" || fail "another cluster: $(cat "$work/out")"

unset CAPSTAN_PREFIX
preloaded python3 -c '
import contextlib, fcntl, mmap
file = open("/capstan/default/mapped", "r+b")
for call in mmap.mmap, fcntl.flock:
    with contextlib.suppress(OSError):
        call(file.fileno(), 1)' 2>"$work/out"
[ "$(grep -c 'capstan mount /capstan' "$work/out")" = 1 ] ||
    fail "without a mount, the remedy is not said once: $(cat "$work/out")"
