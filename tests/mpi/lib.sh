# SPDX-License-Identifier: BSD-3-Clause
# What the scripts here share: Open MPI's environment with our component in it,
# a directory of our own, and mpi(), which never waits for ever.
#
#   files    prefix of the test files; set CAPSTAN_TEST_PREFIX for another one
#   ranks    how many ranks the programs run with, one after the other

: "${top_builddir:?}" "${top_srcdir:?}" "${MPIRUN:=mpirun}"
. "$top_srcdir/tests/lib/common.sh"

export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
export OMPI_MCA_mca_base_component_path=$top_builddir/src/mpiio/.libs:$OMPI_MCA_DIR
export OMPI_MCA_btl_vader_single_copy_mechanism=none
# A waiting rank gives its core away, to servers and to other tests.
export OMPI_MCA_mpi_yield_when_idle=1
unset ROMIO_HINTS CAPSTAN_REPORT OMPI_MCA_opal_mca_base_component_path

work=$(mktemp -d "${TMPDIR:-/tmp}/capstan-mpi.XXXXXX") || exit 99
trap 'rm -rf --one-file-system "$work"' EXIT

if [ -n "$CAPSTAN_TEST_PREFIX" ]; then
    files=$CAPSTAN_TEST_PREFIX
else
    files=$work/
    export OMPI_MCA_io_capstan_posix_prefix=$work/
fi
ranks=${CAPSTAN_TEST_RANKS:-1 2 4 7}

# mpi NRANKS PROGRAM ARGS...
mpi() {
    nranks=$1
    shift
    timeout "${CAPSTAN_TEST_TIMEOUT:-300}" "$MPIRUN" --oversubscribe \
        -n "$nranks" "$@" </dev/null
    rc=$?
    [ $rc -eq 124 ] && echo "timed out: $*" >&2
    return $rc
}

# each PROGRAM ARGS...: with every number of ranks; in a short run not with 7
each() {
    for n in $ranks; do
        [ "$n" != 7 ] || [ -z "${CAPSTAN_TEST_SHORT-}" ] || continue
        mpi "$n" "$@" || { echo "failed with $n ranks: $*" >&2; exit 1; }
    done
}
