# SPDX-License-Identifier: BSD-3-Clause
# The hint capstan_write_behind: its model test (tests/mpiio/test_write_behind.c) with planted
# faults, and the conformance program with the hint. SEED and ROUNDS choose others.
# shellcheck disable=SC2154 # the library sets work and capstan
. "$top_srcdir/tests/cluster/lib.sh"

bin=$top_builddir/tests/mpiio
seed=${SEED:-${CAPSTAN_SEED:-$$}}
rounds=${ROUNDS:-$([ -n "${CAPSTAN_TEST_SHORT-}" ] && echo 30 || echo 200)}
plants="write_large get_size sync_file"
[ -n "${CAPSTAN_TEST_SHORT-}" ] ||
    plants=$(grep -o 'CALL([a-z_]*),' "$top_srcdir/tests/mpiio/test_write_behind.c" | tr -d 'CAL(),')

# model RANKS [CALL]: the next seed.
model() {
    count=$1 seed=$((seed + 1))
    shift
    mpi "$count" "$bin/test_write_behind" "capstan:/$seed-" $seed "$rounds" "$@"
}

cluster_up --stripe-size 262144 --servers 2 --targets 2
# Without the thread, only a drain sends a batch that is not full.
CAPSTAN_BACKGROUND=0 model 2 || fail "without the thread"
[ "$("$capstan" get "/$seed-left" - | wc -c)" = 4096 ] || fail "MPI_Finalize lost a write"
export CAPSTAN_NO_SHORTCUT=1
model 3 || fail "with the thread"

for switch in 0 1; do
    OMPI_MCA_orte_allowed_exit_without_sync=1 CAPSTAN_BACKGROUND=$switch model 1 exit &&
        [ "$("$capstan" get "/$seed-exit" - | tr -cd e | wc -c)" = 8192 ] || fail "exit() lost a write"
done
! OMPI_MCA_orte_allowed_exit_without_sync=1 model 1 exit_lost >"$work/out" 2>&1 &&
    grep -aq 'exit: a deferred write was lost' "$work/out" || fail "exit() hides a lost write"

# These seeds are fixed, because other draws might leave a call nothing to drain.
fixed=6
for call in $plants; do
    fixed=$((fixed + 1))
    ! mpi 1 "$bin/test_write_behind" "capstan:/$call-" $fixed "$rounds" "$call" >"$work/out" 2>&1 ||
        fail "a drain that $call leaves out is not found"
    grep -aq "bytes differ after $call\$" "$work/out" || fail "$call: $(cat "$work/out")"
done

# A hints file cannot promise that a program syncs, so it defers for one rank only.
echo "capstan_write_behind until_sync" >"$work/hints"
for n in 1 2; do
    ROMIO_HINTS=$work/hints mpi $n "$top_builddir/tests/mpi/conformance" --strict --interlaced --no-sync \
        --start "$seed" --seeds $((rounds / 2)) capstan:/conformance >"$work/out" 2>&1 &&
        [ "$(grep -ac 'capstan_write_behind is ignored' "$work/out")" = $((n - 1)) ] ||
        fail "the conformance program at $n ranks: $(cat "$work/out")"
done
