# SPDX-License-Identifier: BSD-3-Clause
# conda-forge's MPICH 5, by MPI-5's standard ABI (mpicc_abi) and by its own: the
# conformance program, handles and handlers, in a build that is made as `capstan env`
# advises.
# For a longer run, set CONDA_SEEDS=300.
. "$top_srcdir/tests/lib/common.sh"
. "$top_srcdir/tests/lib/conda.sh"
conda_env mpich5 || { echo "skipped: $conda_lacks"; exit 77; }
export CAPSTAN_TEST_CONDA_mpich5="$conda_prefix"
need_isolation
. "$top_srcdir/tests/cluster/lib.sh"
cluster_up --servers 2
. "$top_srcdir/tests/mpiio/library.sh"
bin=$conda_prefix/bin
rpath=$conda_prefix/lib

build_for "$bin/mpicc_abi" "$bin/mpicc"
for mpicc in mpicc_abi mpicc; do
    echo "$mpicc:"
    use_mpi "$bin/$mpicc" "$bin/mpiexec"
    build_conformance
    # shellcheck disable=SC2086
    conform "${CONDA_SEEDS:-30}" ${CONDA_RANKS:-1 4}
    build library "$src/test_library.c"
    MPIR_CVAR_DEFAULT_THREAD_LEVEL=MPI_THREAD_MULTIPLE \
        run 3 "$work/library" capstan:/ "$work/local" barrier
    run 1 "$work/library" capstan:/ "$work/local"
    build mistakes "$src/test_mistakes.c"
    run 2 "$work/mistakes" capstan:/
    blocked_peers all
    conform_beside_tools 3
done
exceptions "$bin/mpicxx"
