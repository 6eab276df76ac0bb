# SPDX-License-Identifier: BSD-3-Clause
# test_mpich.sh with 300 seeds at 1, 2, 4 and 7 ranks; and with it the programs that
# test the component, HDF5's build for MPICH, and the loader on HDF5 files.
# For a longer run, set MPICH_SEEDS=1000 MPICH_RANKS=7.
# shellcheck disable=SC2034,SC2154
MPICH_MORE=1
: "${MPICH_SEEDS:=300}" "${MPICH_RANKS:=1 2 4 7}" "${CAPSTAN_TEST_TIMEOUT:=3000}"
: "${MPICH_TOOL_SEEDS:=20}"

more() {
    for program in basics comms shared atomic datarep modes large; do
        build "$program" "$standard/test_$program.c" -pthread
        run 2 "$work/$program" capstan:/
    done
    build views "$standard/test_views.c" "$standard/random_type.c"
    run 4 "$work/views" capstan:/
    flags=$(pkg-config --cflags --libs hdf5-mpich) || fail "no libhdf5-mpich-dev"
    # shellcheck disable=SC2086
    build hdf5 "$standard/test_hdf5.c" $flags
    for n in 1 4; do
        run $n "$work/hdf5" capstan:/
    done
    hdf5_have || fail "$hdf5_lacks"
    mkdir "$work/h5"
    mpi 2 "$work/make_hdf5" "$work/h5/" "$work/rows" &&
        mpi 2 "$hdf5_index" "$work/h5" /group/rows chunked.h5 packed.h5 &&
        "$capstan" put -r "$work/h5" /h5 || fail "an HDF5 dataset"
    run 2 "$work/check_load" capstan:/h5 batch=24 epochs=1 flat="$work/rows"
}

. "$top_srcdir/tests/mpiio/test_mpich.sh"
