# SPDX-License-Identifier: BSD-3-Clause
# Debian's MPICH over libcapstan_mpi, on a cluster: the conformance program, requests,
# mistakes, profiling tools, Fortran, C++, the loader, and `capstan env`.
# test_mpich_more.sh runs this with more seeds, ranks and programs.
. "$top_srcdir/tests/lib/common.sh"
need_isolation
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

libs=$top_builddir/src/mpiio/.libs
[ -f "$libs/libcapstan_mpi_mpich12.so" ] ||
    skip "not configured --with-mpi=mpicc.mpich (Debian: mpich libmpich-dev)"
cluster_up --servers 2
. "$top_srcdir/tests/mpiio/library.sh"

# MPIs of this ABI have one name, also those that lack MPI-4's functions for large counts.
nm -D "$libs/libcapstan_mpi_mpich12.so" >"$work/out" && ! grep ' U P\?MPI_.*_c$' "$work/out" ||
    fail "MPI-4 is required"

# What `capstan env` says of an MPI that it cannot find, and of one without a library.
! "$capstan" env --mpi no-such-mpi >"$work/out" 2>"$work/said" &&
    [ ! -s "$work/out" ] && grep -q 'no MPI is found' "$work/said" || fail "env --mpi"
mkdir -p "$work/site/bin" "$work/site/lib"
install -m 755 /dev/null "$work/site/bin/mpiexec"
: >"$work/site/lib/libmpi.so.99.1"
PATH=$work/site/bin:$PATH "$capstan" env >"$work/out" 2>"$work/said" &&
    ! grep -q 'libcapstan_mpi\|component_path' "$work/out" &&
    grep -q -- "configure --with-mpi=.*/site/bin/mpicc && make" "$work/said" ||
    fail "env with an unknown MPI: $(cat "$work/said")"
: >"$work/site/lib/libmpi_abi.so.99.1"
ln -s mpiexec "$work/site/bin/mpicc_abi"
"$capstan" env --mpi "$work/site/bin/mpicc_abi" >"$work/out" 2>"$work/said" &&
    grep -q -- "libmpi_abi.*--with-mpi=.*/site/bin/mpicc_abi && make" "$work/said" ||
    fail "env with an unknown standard ABI: $(cat "$work/said")"

# Of all libraries only Capstan's own come before those that a program names.
(unset LD_LIBRARY_PATH && eval "$("$capstan" env)" &&
    [ "$(echo "$LD_LIBRARY_PATH" | tr : '\n' | grep -cv '/src/[a-z]*/\.libs$')" = 0 ]) || fail "env: LD_LIBRARY_PATH"

# Tools that are preloaded stay before the library, and an MPI stays behind it.
library=$(cd "$libs" && pwd -P)
library=$library/libcapstan_mpi.so.0:$library/libcapstan_names.so
for preloaded in "libdl.so.2 libm.so.6:libmpich.so.12" "libdl.so.2:libm.so.6:$library:libmpich.so.12"; do
    LD_PRELOAD=$preloaded "$capstan" env --mpi mpich >"$work/out" &&
        grep -qxF "export LD_PRELOAD='libdl.so.2:libm.so.6:$library:libmpich.so.12'" \
            "$work/out" || fail "env after $preloaded: $(cat "$work/out")"
done

use_mpi mpicc.mpich mpiexec.mpich
# The preloaded library does no harm to a program of another MPI, or of none.
mpi 2 "$top_builddir/tests/mpi/test_open" "$work/local" >"$work/out" 2>&1 &&
    [ ! -s "$work/out" ] || fail "Open MPI beside it: $(cat "$work/out")"
! grep -q 'libmpi\|libcapstan\.' /proc/self/maps || fail "grep has loaded an MPI"

build_conformance
# shellcheck disable=SC2086
conform "${MPICH_SEEDS:-8}" ${MPICH_RANKS:-1 4}
conform_beside_tools "${MPICH_TOOL_SEEDS:-1}"

build mistakes "$src/test_mistakes.c"
run 2 "$work/mistakes" capstan:/
if command -v c++ >/dev/null; then
    exceptions mpicxx.mpich
else
    echo "left out: C++ (Debian: g++)"
fi
build library "$src/test_library.c"
run 3 "$work/library" capstan:/ "$work/local"
MPIR_CVAR_DEFAULT_THREAD_LEVEL=MPI_THREAD_MULTIPLE \
    run 3 "$work/library" capstan:/ "$work/local" barrier
build requests "$standard/test_requests.c" -L"$libs" -Wl,-rpath,"$libs" -lcapstan_mpi
LD_PRELOAD=$work/yield.so run 2 "$work/requests" capstan:/ 100
build last_comms "$src/test_last_comms.c"
run 3 env CAPSTAN_NODE_RANKS=2 "$work/last_comms" capstan:/ 12
open_without_library
background_model
blocked_peers romio
run 3 "$work/blocked_peers" "$work/" romio

if command -v gfortran >/dev/null; then
    fortran mpifort.mpich
else
    echo "left out: Fortran (Debian: gfortran)"
fi

loaders=$top_builddir/src/loader/.libs
build check_load "$top_srcdir/tests/loader/check_load.c" -L"$loaders" \
    -Wl,-rpath,"$loaders" -lcapstan_loader_mpich12
make_tree
"$capstan" pack --format tar --shards 3 "$work/tree" "$work/tar" >/dev/null &&
    "$capstan" put -r "$work/tar" /tar || fail "a dataset"
set -- capstan:/tar batch=16 epochs=2 tree="$work/tree"
run 3 "$work/check_load" "$@" -- "$@" independent=1 shuffle=1
CHECK_LOAD_SINGLE=1 run 3 "$work/check_load" "$@" -- "$@" independent=1 shuffle=1
for preloaded in "$work/darshan_tool.so:$LD_PRELOAD" "$LD_PRELOAD:$work/darshan_tool.so"; do
    run 1 env LD_PRELOAD="$preloaded" "$work/check_load" "$@"
done
LD_PRELOAD=$work/yield.so run 1 "$work/check_load" "$@" fails=-95
grep -q 'capstan env' "$work/out" || fail "the loader alone: $(cat "$work/out")"

[ -z "${MPICH_MORE-}" ] || more
