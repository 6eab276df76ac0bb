# SPDX-License-Identifier: BSD-3-Clause
# Intel MPI and conda-forge's MVAPICH, on one host: the conformance program and wrong calls.
# The libraries for them are built as `capstan env` advises.
# For a longer run, set CONDA_SEEDS=300.
# shellcheck shell=sh disable=SC2154,SC2034 # the libraries set and read these
. "$top_srcdir/tests/lib/common.sh"
. "$top_srcdir/tests/lib/conda.sh"
. "$top_srcdir/tests/lib/pip.sh"
pip_env intel_mpi || { echo "FAIL: $pip_lacks"; exit 1; }
conda_env mvapich || { echo "skipped: $conda_lacks"; exit 77; }
export CAPSTAN_TEST_CONDA_mvapich="$conda_prefix"
need_isolation
. "$top_srcdir/tests/cluster/lib.sh"
cluster_up --servers 2
. "$top_srcdir/tests/mpiio/library.sh"
export I_MPI_ROOT="$pip_prefix" I_MPI_CC="${CC:-cc}" I_MPI_FABRICS=shm

build_for "$pip_prefix/bin/mpicc" "$conda_prefix/bin/mpicc"
for prefix in "$pip_prefix" "$conda_prefix"; do (
    echo "$prefix:"
    rpath=$prefix/lib PATH=$prefix/bin:$PATH
    use_mpi "$prefix/bin/mpicc" "$prefix/bin/mpiexec"
    build_conformance
    conform "${CONDA_SEEDS:-30}" 1 2 4 7
    build mistakes "$src/test_mistakes.c"
    run 2 "$work/mistakes" capstan:/
) || exit; done
