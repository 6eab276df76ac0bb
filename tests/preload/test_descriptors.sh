#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# The preload library leaves the program's descriptors alone: descriptors.c over each transport,
# with the usual descriptor limit and a low one. SEED and GENERATIONS are the program's.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need python3
program=$top_builddir/tests/preload/descriptors
seed=${SEED:-${CAPSTAN_SEED:-$$}}
generations=${GENERATIONS:-$((${CAPSTAN_TEST_SHORT:-0} ? 2 : 6))}
echo "seed $seed"

# run WHAT RUN...
run() {
    what=$1
    shift
    for limit in 1024 100; do
        (ulimit -n $limit && "$@" "$work/local" "$seed" "$generations") ||
            fail "$what, with $limit descriptors and seed $seed"
    done
}

run "a local file" timeout 120 "$program" "$work/file"
cluster_up --servers 2 --targets 1 --stripe-size 65536
run "the local shortcut" preloaded "$program" /capstan/file
run capstan-tcp preloaded env CAPSTAN_NO_SHORTCUT=1 "$program" /capstan/file

for file in "$work/shared" /capstan/shared; do
    preloaded python3 "$top_srcdir/tests/preload/heirs.py" "$file" "$work/link" || fail "heirs of $file"
done

# A file that has taken the number of standard error gets no messages.
CAPSTAN_CLUSTER=$work/missing preloaded python3 -c '
import os, sys
os.close(2)
assert os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT) == 2
assert not os.path.exists("/capstan/file")' "$work/data" || fail "without standard error"
[ ! -s "$work/data" ] || fail "the program's file has: $(cat "$work/data")"

"$capstan" down --root "$root" >/dev/null
root=$work/libfabric
cluster_up --servers 2 --targets 1 --stripe-size 65536 --provider 'tcp;ofi_rxm'
run libfabric preloaded env CAPSTAN_NO_SHORTCUT=1 "$program" /capstan/file
