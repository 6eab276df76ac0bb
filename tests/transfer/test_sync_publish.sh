#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# sync and import, in all directions, against publish_model.py. SEEDS seeds from FIRST on;
# each direction meets each hazard ROUNDS times.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"

[ -z "${CAPSTAN_TEST_SHORT-}" ] || : "${SEEDS:=1}" "${ROUNDS:=1}"
first=${FIRST:-${CAPSTAN_SEED:-$$}}
s3_up
cluster_up --servers 2
without_privileges
for seed in $(seq "$first" $((first + ${SEEDS:-3} - 1))); do
    echo "seed $seed"
    python3 -u "$top_srcdir/tests/transfer/publish_model.py" "$capstan" "$work" "$seed" \
        "${ROUNDS:-3}" >"$work/steps" 2>&1 || {
        cat "$work/steps"
        echo "FAIL: seed $seed"
        exit 1
    }
done
