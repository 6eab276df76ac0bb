#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# What mounts cache, by default and with --close-to-open: cache.py and the model of names and
# files, each on two mounts. SEED and STEPS are cache.py's; SEEDS (10) the model's.
# With COPIES=2 the other copies take over from the servers that cache.py kills.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
seed=${SEED:-${CAPSTAN_SEED:-$$}}
cluster_up --servers $((${COPIES:-1} + 1)) --copies "${COPIES:-1}" --stripe-size 65536
mkdir "$work/oracle"
for way in ${WAYS:-default close-to-open}; do
    for point in "$work/$way.1" "$work/$way.2"; do
        if [ "$way" = default ]; then mount_up "$point"; else mount_up "$point" "--$way"; fi
    done
    CAPSTAN_ROOT="$root" timeout 900 python3 "$top_srcdir/tests/mount/cache.py" \
        "$way" "$capstan" "$work/$way.1" "$work/$way.2" "$seed" ||
        fail "$way: $(cat "$work/mount.log")"
    timeout 900 "$top_builddir/tests/posix/model" "$work/$way.1" "$work/oracle" "$seed" \
        "${SEEDS:-10}" 200 "$work/$way.2" || fail "$way: the model"
    seed=$((seed + 1000))
done

set +e
"$capstan" mkdir /tree
echo bytes >"$work/file"
"$capstan" put "$work/file" /tree/file
gives 1 '-r seals the files in it' seal /tree
gives 1 '/none' seal /none /tree/file
gives 0 sealed tier status /tree/file
gives 0 '' seal -r /tree
