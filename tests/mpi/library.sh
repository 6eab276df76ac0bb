# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# Programs of any MPI over libcapstan_mpi. To be sourced by sh, after
# tests/cluster/lib.sh; the cluster is up.
#
#   use_mpi MPICC MPIEXEC      from now on this one, as `capstan env --mpi` sets it up
#   build NAME ARG...          $work/NAME of these sources and flags
#   build_conformance
#   run RANKS COMMAND...       it succeeds; the output is in $work/out
#   conform SEEDS RANKS...     the conformance program on the cluster
#   open_without_library       a job in which rank 1 lacks it ends, and says so

src=$top_srcdir/tests/mpi
unset OMPI_MCA_mca_base_component_path OMPI_MCA_opal_mca_base_component_path
export OMPI_CC="${CC:-cc}" MPICH_CC="${CC:-cc}" UCX_TLS=self,sm
export CAPSTAN_TIMEOUT_MS=120000
${CC:-cc} -shared -fPIC "$src/yield_preload.c" -o "$work/yield.so" -ldl ||
    fail "yield_preload.c"

use_mpi() {
    wrapper=$1
    launcher=$2
    options=
    ! "$wrapper" --showme:version >/dev/null 2>&1 || options=--oversubscribe
    exports=$(LD_PRELOAD='' "$capstan" env --root "$root" --mpi "$launcher") ||
        fail "capstan env --mpi $launcher"
    LD_PRELOAD=$work/yield.so
    case $exports in
    *LD_PRELOAD=*) eval "$exports" ;;
    *) LD_PRELOAD=$top_builddir/src/mpiio/.libs/libcapstan_mpi.so.0 ;; # the component's
    esac
    export LD_PRELOAD="$work/yield.so:${LD_PRELOAD#"$work/yield.so"}"
}

build() {
    name=$1
    shift
    "$wrapper" -std=gnu11 -w -D_GNU_SOURCE -I"$top_srcdir/src" -I"$top_srcdir/include" \
        -I"$top_srcdir" -I"$src" -o "$work/$name" "$@" || fail "$name does not build"
}

build_conformance() {
    build conformance "$src"/conformance*.c "$@"
}

# launch RANKS COMMAND...
launch() {
    # shellcheck disable=SC2086
    timeout -k 10 "${CAPSTAN_TEST_TIMEOUT:-400}" "$launcher" $options -n "$@" \
        </dev/null >"$work/out" 2>&1
}

run() {
    launch "$@" || fail "$launcher -n $*: status $?: $(tail -n 40 "$work/out")"
}

conform() {
    seeds=$1
    shift
    for n; do
        run "$n" "$work/conformance" --seeds "$seeds" --strict --no-sync --interlaced \
            capstan:/conformance
        grep '^conformance: ' "$work/out"
    done
}

open_without_library() {
    build open "$src/test_open.c"
    # shellcheck disable=SC2016
    ! CAPSTAN_TIMEOUT_MS=2000 launch 2 sh -c \
        '[ "${PMI_RANK:-$OMPI_COMM_WORLD_RANK}" = 0 ] || LD_PRELOAD=$1; exec "$0" "$2"' \
        "$work/open" "$work/yield.so" capstan:/meet || fail "an open without rank 1"
    grep -aq 'does not find Capstan on the host of rank 1' "$work/out" ||
        fail "rank 1 is not named: $(cat "$work/out")"
}
