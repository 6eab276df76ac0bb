#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# sync, import, archive, release and clone against sync_model.py, with kills and with
# changes on both sides. SEEDS seeds from FIRST on, of STEPS steps each.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"

[ -z "${CAPSTAN_TEST_SHORT-}" ] || : "${SEEDS:=2}"
first=${FIRST:-${CAPSTAN_SEED:-$$}}
cluster_up --servers 2
for seed in $(seq "$first" $((first + ${SEEDS:-6} - 1))); do
    echo "seed $seed"
    python3 -u "$top_srcdir/tests/transfer/sync_model.py" "$capstan" "$work" "$seed" \
        "${STEPS:-50}" >"$work/steps" 2>&1 || {
        cat "$work/steps"
        echo "FAIL: seed $seed"
        exit 1
    }
done
