# SPDX-License-Identifier: BSD-3-Clause
# Loaders keep one version of a dataset, with MPI and without: test_versions.py.
# shellcheck shell=sh disable=SC2154 # the library sets work and python
. "$top_srcdir/tests/python/torch2.sh"

seed=${CAPSTAN_SEED:-$$}
script=$top_srcdir/tests/python/test_versions.py
echo "CAPSTAN_SEED=$seed"
quiet "without MPI" "$python" "$script" torch "$seed"
quiet "one listing" "$python" "$top_srcdir/tests/python/test_one_listing.py"

unset CAPSTAN_TEST_PYTHON
find_python sys || skip "$python_lacks"
eval "$("$capstan" env)"
export CAPSTAN_NODE_RANKS=1 OMPI_MCA_io=capstan,romio321
counts="1 2 4 7"
[ -z "${CAPSTAN_TEST_SHORT-}" ] || counts=2
for n in $counts; do
    mpi "$n" "$python" "$script" mpi "$seed" >"$work/out" 2>&1 || fail "$n ranks: $(cat "$work/out")"
    [ "$(grep -c 'may now mix versions' "$work/out")" = "$n" ] ||
        fail "not one warning for each rank: $(cat "$work/out")"
done
