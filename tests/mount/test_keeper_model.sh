#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The programs of keeper_model.py and the model of mappings, through KILLS kills and UPGRADES upgrades of
# the daemons in each of WAYS. BESIDE is a further shell command, which runs on the first mount.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3 pgrep
seed=${CAPSTAN_SEED:-$$}
echo "CAPSTAN_SEED=$seed"
oracle=$(mktemp -d /var/tmp/capstan-test-XXXXXX)
trap 'rm -rf --one-file-system "$oracle"; end_mounts' EXIT
cluster_up --servers 1 --targets 2 --stripe-size 65536
export PATH="${capstan%/*}:$PATH"
short=${CAPSTAN_TEST_SHORT:-0}
for way in ${WAYS:-default close-to-open}; do
    for point in "$work/$way.1" "$work/$way.2"; do
        if [ "$way" = default ]; then mount_up "$point"; else mount_up "$point" "--$way"; fi
    done
    # shellcheck disable=SC2016 # for the inner shell
    python3 "$top_srcdir/tests/mount/keeper_model.py" "$seed" "${KILLS:-$((short ? 6 : 40))}" \
        "${UPGRADES:-$((short ? 1 : 5))}" "$work/$way.1" "$work/$way.2" \
        sh -c 'echo >>"$1/runs"; seed=$(($2 + $(wc -l <"$1/runs"))); shift 2
               python3 "$1" "$seed" 1 "$2" "$3" "$4" && eval "${BESIDE-}"' - "$oracle" "$seed" \
        "$top_srcdir/tests/mount/mappings_model.py" "$oracle" "$work/$way.1" "$work/$way.2" ||
        fail "$way: $(cat "$work/mount.log")"
    seed=$((seed + 1))
done
if grep -v 'has died (Killed); a new one takes over' "$work/mount.log"; then fail "a daemon has complained"; fi
gives 0 "" fsck
