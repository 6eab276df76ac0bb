#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The model of mappings_model.py, for SEEDS seeds in each of WAYS. CAPSTAN_FUSE names another daemon.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
seed=${CAPSTAN_SEED:-$$}
echo "CAPSTAN_SEED=$seed"
oracle=$(mktemp -d /var/tmp/capstan-test-XXXXXX)
trap 'rm -rf --one-file-system "$oracle"; end_mounts' EXIT
cluster_up --servers 1 --targets 2 --stripe-size 65536
for way in ${WAYS:-default close-to-open}; do
    for point in "$work/$way.1" "$work/$way.2"; do
        if [ "$way" = default ]; then mount_up "$point"; else mount_up "$point" "--$way"; fi
    done
    python3 "$top_srcdir/tests/mount/mappings_model.py" "$seed" \
        "${SEEDS:-$((${CAPSTAN_TEST_SHORT:-0} ? 6 : 40))}" "$oracle" "$work/$way.1" "$work/$way.2" ||
        fail "$way: $(cat "$work/mount.log")"
done
if grep 'has no copy' "$work/mount.log"; then fail "a page had no twin"; fi
