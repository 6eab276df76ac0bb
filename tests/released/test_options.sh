# SPDX-License-Identifier: BSD-3-Clause
# A program and a job script that name a hint or a variable which has gone still work.
# Each gets one warning. ROMIO's other hints get none.
. "$top_srcdir/tests/cluster/lib.sh"

program=$top_builddir/tests/released/options

# use NAME VARIABLE=VALUE...: a run under these variables
use() {
    name=$1
    shift
    env "$@" timeout 120 "$MPIRUN" --oversubscribe -n 1 "$program" \
        "capstan:/$name" </dev/null >"$work/said" 2>&1 ||
        fail "$*: $(cat "$work/said")"
}

# warned NAME...: the last run has warned of exactly these, once each.
warned() {
    found=$(grep -oE 'CAPSTAN_[A-Z_]+|hint [a-z_]+:' "$work/said" | LC_ALL=C sort | xargs)
    [ "$found" = "$*" ] || fail "warnings of '$found', not of '$*': $(cat "$work/said")"
}

for provider in capstan-tcp 'tcp;ofi_rxm' shm; do
    cluster_up --targets 2 --provider "$provider"
    use borrow CAPSTAN_BORROW=1 CAPSTAN_LANES=1
    warned CAPSTAN_BORROW "hint capstan_access_plan:"
    use alone CAPSTAN_LANES=0 CAPSTAN_NO_SHORTCUT=1
    warned "hint capstan_access_plan:"
    "$capstan" down --root "$root"
    rm -rf "$root"
done
