#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The model of mappings finds each fault of planted.c. It stops at the first seed that shows it.
set -eu
export CAPSTAN_FUSE="$top_builddir/tests/mount/planted-fuse" WAYS=default SEEDS=400 CAPSTAN_SEED=1
for fault in no-flush own-drops no-compare no-twins early-size; do
    status=0
    said=$(PLANTED=$fault sh "$top_srcdir/tests/mount/test_mappings_model.sh" 2>&1) || status=$?
    [ $status != 77 ] || { echo "$said"; exit 77; }
    if ! echo "$said" | grep -q 'wrong bytes\|Bus error\|has no copy'; then
        echo "FAIL: the model misses the fault $fault: $said"
        exit 1
    fi
    echo "$fault: $(echo "$said" | grep 'the model has failed')"
done
