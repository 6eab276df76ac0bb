# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# Programs of any MPI over libcapstan_mpi. To be sourced by sh, after
# tests/cluster/lib.sh; the cluster is up.
#
#   build_for MPI...           $capstan has libraries for these, built as it advises
#   use_mpi MPICC MPIEXEC      from now on this one, as `capstan env --mpi` sets it up
#   build NAME ARG...          $work/NAME of these sources and flags; finds libraries in $rpath
#   build_conformance
#   run RANKS COMMAND...       it succeeds; the output is in $work/out
#   conform SEEDS RANKS...     the conformance program on the cluster
#   conform_beside_tools SEEDS  the same with profiling tools before and behind
#   background_model           the model test of nonblocking calls at both thread levels, and
#                              that of deferred writes
#   blocked_peers romio|all    these collectives end while peers block, on one node and on three
#   fortran MPIFORT            the programs in Fortran
#   exceptions MPICXX          the bindings for C++ throw theirs
#   open_without_library       a job in which rank 1 lacks it ends, and says so

src=$top_srcdir/tests/mpiio
standard=$top_srcdir/tests/mpi
unset OMPI_MCA_mca_base_component_path OMPI_MCA_opal_mca_base_component_path
export OMPI_CC="${CC:-cc}" MPICH_CC="${CC:-cc}" UCX_TLS=self,sm
export CAPSTAN_TIMEOUT_MS=120000
${CC:-cc} -shared -fPIC "$src/yield_preload.c" -o "$work/yield.so" -ldl ||
    fail "yield_preload.c"

build_for() {
    advice=
    for mpi; do
        advice="$advice $("$capstan" env --mpi "$mpi" 2>&1 | sed -n 's/.*\(--with-mpi=[^ ]*\).*/\1/p')"
    done
    case $advice in *--with-mpi*) ;; *) return 0 ;; esac
    mkdir "$work/build"
    # shellcheck disable=SC2086
    (cd "$work/build" && "$top_srcdir/configure" $advice --disable-server \
        --disable-mount --prefix="$work/prefix" &&
        MAKEFLAGS='' make -s -j"$(nproc)" install noinst_PROGRAMS=) >"$work/out" 2>&1 ||
        fail "the build$advice: $(tail -n 40 "$work/out")"
    capstan=$work/prefix/bin/capstan
    unset CAPSTAN_LOADER_LIBRARY # the build tree's, which lacks these MPIs
}

use_mpi() {
    wrapper=$1
    launcher=$2
    options=
    ! "$wrapper" --showme:version >/dev/null 2>&1 || options=--oversubscribe
    exports=$(LD_PRELOAD='' "$capstan" env --root "$root" --mpi "$launcher") ||
        fail "capstan env --mpi $launcher"
    LD_PRELOAD=$work/yield.so
    case $exports in
    *libcapstan_mpi.so*) eval "$exports" ;;
    *) LD_PRELOAD=$top_builddir/src/mpiio/.libs/libcapstan_mpi.so.0 ;; # the component's
    esac
    export LD_PRELOAD="$work/yield.so:${LD_PRELOAD#"$work/yield.so"}"
}

build() {
    name=$1
    shift
    "$wrapper" -w -D_GNU_SOURCE -I"$top_srcdir/src" -I"$top_srcdir/include" \
        -I"$top_srcdir" -I"$standard" -o "$work/$name" "$@" ${rpath:+"-Wl,-rpath,$rpath"} ||
        fail "$name does not build"
}

build_conformance() {
    build conformance "$standard"/conformance*.c "$@"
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

# beside_tool SEEDS PRELOAD COUNTS: the tool's line matches COUNTS.
beside_tool() {
    run 2 env LD_PRELOAD="$2" "$work/conformance" --seeds "$1" --strict capstan:/tools
    grep -aq "tool: $3" "$work/out" || fail "the tool in $2: $(cat "$work/out")"
}

# A tool that finds the MPI by RTLD_NEXT cannot see Capstan's files from behind.
conform_beside_tools() {
    seen='[1-9][0-9]* opened, [1-9][0-9]* closed'
    build standard_tool.so -shared -fPIC "$src/profiling_tool.c"
    build darshan_tool.so -shared -fPIC -DLIKE_DARSHAN "$src/profiling_tool.c" -ldl
    beside_tool "$1" "$work/standard_tool.so:$LD_PRELOAD" "$seen"
    beside_tool "$1" "$LD_PRELOAD:$work/standard_tool.so" "$seen"
    beside_tool "$1" "$work/darshan_tool.so:$LD_PRELOAD" "$seen"
    beside_tool "$1" "$LD_PRELOAD:$work/darshan_tool.so" '0 opened'
}

background_model() {
    client=${capstan%/*/*}/client/.libs
    [ -d "$client" ] || client=${capstan%/*/*}/lib
    build background "$src/test_background.c" -L"$client" -Wl,-rpath,"$client" -lcapstan -ldl
    for level in single multiple; do
        seed=$((${seed:-0} + 1))
        CAPSTAN_NO_SHORTCUT=1 run 2 "$work/background" "capstan:/background$seed-" $level $seed 30
    done
    build behind "$src/test_write_behind.c" -L"$client" -Wl,-rpath,"$client" -lcapstan -ldl
    run 2 "$work/behind" "capstan:/behind$seed-" $seed 30
}

blocked_peers() {
    build blocked_peers "$src/test_blocked_peers.c"
    run 3 "$work/blocked_peers" capstan:/ "$1"
    run 3 env CAPSTAN_NODE_RANKS=1 "$work/blocked_peers" capstan:/ "$1"
    run 2 env CAPSTAN_BACKGROUND=0 MPIR_CVAR_DEFAULT_THREAD_LEVEL=MPI_THREAD_MULTIPLE \
        "$work/blocked_peers" capstan:/ "$1"
}

fortran() {
    for name in fortran sections; do
        "$1" -o "$work/$name" "$standard/test_$name.f90" -J "$work" || fail "test_$name.f90 does not build"
        run 2 "$work/$name" capstan:/
    done
}

exceptions() {
    MPICH_CXX=c++ "$1" -w -o "$work/exceptions" "$src/test_exceptions.cc" \
        ${rpath:+"-Wl,-rpath,$rpath"} || fail "test_exceptions.cc does not build"
    run 1 "$work/exceptions" capstan:/
}

open_without_library() {
    build open "$standard/test_open.c"
    # shellcheck disable=SC2016
    ! CAPSTAN_TIMEOUT_MS=2000 launch 2 sh -c \
        '[ "${PMI_RANK:-$OMPI_COMM_WORLD_RANK}" = 0 ] || LD_PRELOAD=$1; exec "$0" "$2"' \
        "$work/open" "$work/yield.so" capstan:/meet || fail "an open without rank 1"
    grep -aq 'does not find Capstan on the host of rank 1' "$work/out" ||
        fail "rank 1 is not named: $(cat "$work/out")"
}
