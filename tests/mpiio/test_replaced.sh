# SPDX-License-Identifier: BSD-3-Clause
# One open is one file, whatever happens to its name: the model test (test_replaced.c) with
# planted faults, and Python without MPI (test_replaced.py).
# shellcheck shell=sh disable=SC2154 # the library sets work
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

seed=${CAPSTAN_SEED:-$$}
rounds=$((${CAPSTAN_TEST_SHORT:-0} ? 10 : 60))
pause=13 # servers keep any replaced file for 10 s
program=$top_builddir/tests/mpiio/test_replaced
echo "CAPSTAN_SEED=$seed"
cluster_up --servers 2 --stripe-size 65536

# finds FAULT PAUSE
finds() {
    ! mpi 2 "$program" "capstan:/$1" 1 10 "$2" "$1" >"$work/out" 2>&1 &&
        grep -aq 'is_its_version\|tale' "$work/out"
}

if find_python sys && [ -e "$CAPSTAN_LOADER_LIBRARY" ]; then
    "$python" "$top_srcdir/tests/mpiio/test_replaced.py" "$work" $pause &
    background=$!
fi
CAPSTAN_NODE_RANKS=2 mpi 4 "$program" capstan:/paused "$seed" $rounds $pause || fail "with a pause"
[ -z "$background" ] || wait "$background" || fail "Python"
background=
for n in 1 2 7; do
    CAPSTAN_NODE_RANKS=$((n / 3 + 1)) mpi $n "$program" capstan:/$n- $((seed + n)) $rounds 0 ||
        fail "$n ranks"
done
OMPI_MCA_io_capstan_posix_prefix=$work/ mpi 4 "$program" "$work/local" "$seed" $rounds 0 ||
    fail "local files"
finds names 0 || fail "opens by name are not found: $(cat "$work/out")"
[ -z "${CAPSTAN_TEST_SHORT-}" ] || exit 0
finds leases 20 || fail "missing leases are not found: $(cat "$work/out")"
wait_freed
