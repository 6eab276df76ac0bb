# SPDX-License-Identifier: BSD-3-Clause
# conda-forge's Open MPI 5 and MPICH: the conformance program and mpi4py, in a build
# that is made as `capstan env` advises; and programs that do not use Capstan.
# For a longer run, set CONDA_SEEDS=300.
. "$top_srcdir/tests/lib/common.sh"
. "$top_srcdir/tests/lib/conda.sh"
for name in openmpi mpich; do
    conda_env $name || { echo "skipped: $conda_lacks"; exit 77; }
    export "CAPSTAN_TEST_CONDA_$name=$conda_prefix"
done
need_isolation
. "$top_srcdir/tests/cluster/lib.sh"
openmpi=$(printenv CAPSTAN_TEST_CONDA_openmpi)
mpich=$(printenv CAPSTAN_TEST_CONDA_mpich)
unset OMPI_MCA_mca_base_component_path
cluster_up --servers 2

# With what is exported for the system's Open MPI, conda's is as it was. Where it
# opens a file, the component says in one line that it is for another.
for prefix in "$openmpi" "$mpich"; do
    "$prefix/bin/python" -c 'from mpi4py import MPI' >"$work/out" 2>&1 &&
        [ ! -s "$work/out" ] || fail "$prefix is disturbed: $(cat "$work/out")"
done
if [ -f "$top_builddir/src/mpiio/.libs/mca_io_capstan.so" ]; then
    "$openmpi/bin/python" -c 'import sys; from mpi4py import MPI
MPI.File.Open(MPI.COMM_WORLD, sys.argv[1], MPI.MODE_CREATE | MPI.MODE_RDWR).Close()' \
        "$work/local" >"$work/out" 2>&1 && [ "$(wc -l <"$work/out")" = 1 ] &&
        grep -q 'is not used with 5' "$work/out" ||
        fail "the component in Open MPI 5: $(cat "$work/out")"
fi

. "$top_srcdir/tests/mpiio/library.sh"
build_for "$mpich"
for prefix in "$openmpi" "$mpich"; do
    echo "$prefix:"
    use_mpi "$prefix/bin/mpicc" "$prefix/bin/mpiexec"
    build_conformance
    conform "${CONDA_SEEDS:-60}" 1 2 4 7
    build library "$src/test_library.c"
    MPIR_CVAR_DEFAULT_THREAD_LEVEL=MPI_THREAD_MULTIPLE \
        run 3 "$work/library" capstan:/ "$work/local" barrier
    background_model
    blocked_peers all
    build sessions "$src/test_sessions.c"
    run 2 "$work/sessions" capstan:/sessions
    run 2 "$work/sessions" capstan:/sessions outlive
    run 1 "$prefix/bin/python" "$standard/test_mpi4py.py" capstan:/
    run 4 "$prefix/bin/python" "$standard/test_mpi4py.py" capstan:/
    open_without_library
done
