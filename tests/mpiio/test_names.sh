# SPDX-License-Identifier: BSD-3-Clause
# After `capstan env`, the POSIX calls by which libraries prepare an open see capstan: names,
# in the ranks of every host. So do programs without MPI.
# shellcheck shell=sh disable=SC2154,SC2086 # the libraries set these
. "$top_srcdir/tests/cluster/hosts.sh"

flags=$(pkg-config --cflags --libs pnetcdf 2>/dev/null) || skip "no PnetCDF (Debian: libpnetcdf-dev)"
/usr/bin/python3 -c 'import mpi4py' || skip "no mpi4py (Debian: python3-mpi4py)"
src=$top_srcdir/tests/mpiio
seed=${CAPSTAN_SEED:-$$}
echo "CAPSTAN_SEED=$seed"
"$MPICC" "$src/test_names_pnetcdf.c" -o "$work/pnetcdf" $flags || exit 1

hosts_up 2
on h1 0 "" "$capstan" up --root "$root" --agent "$hosts agent" --hosts h1 --targets 2
on h1 0 "" "$capstan" env --root "$root"
exports=$(grep '^export' "$work/said")
eval "$exports"
ranks="$mpirun_on h2:1,h1:1 -n 2"

on h1 0 "" $ranks /usr/bin/python3 "$src/test_names.py" "$work" "$seed"

# PnetCDF 1.12 cuts the prefix off: the local file of that name must stay.
echo precious >"$work/out.nc"
on h1 0 "" "$capstan" mkdir -p "$work"
on h1 0 "hints: nc_driver=mpiio." $ranks "$work/pnetcdf" "capstan:$work/out.nc"
on h1 0 "hints: nc_driver=mpiio." $ranks "$work/pnetcdf" "/capstan:$work/out.nc" # from realpath
[ "$(cat "$work/out.nc")" = precious ] || fail "PnetCDF has changed the local file"

# Without the preload library, PnetCDF may not write.
on h1 0 "" "$capstan" mkdir -p "$work/bare"
"$hosts" run h1 $ranks env -u LD_PRELOAD PNETCDF_HINTS=nc_driver=mpiio \
    "$work/pnetcdf" "capstan:$work/bare/out.nc" >"$work/said" 2>&1 </dev/null && fail "PnetCDF writes without the library"
grep -q 'without the preload library' "$work/said" || fail "no cause: $(cat "$work/said")"

on h1 0 "" cp -f "$work/out.nc" "capstan:$work/out.nc"
on h1 0 precious "$capstan" get "$work/out.nc" -

# Without a cluster, a file is not said to be missing.
on h1 1 "Input/output error" env CAPSTAN_CLUSTER="$work/none.yaml" /usr/bin/python3 -c \
    'import os, mpi4py; mpi4py.rc.initialize = False; from mpi4py import MPI; os.stat("capstan:/")'
grep -q none.yaml "$work/said" || fail "the cause is not named: $(cat "$work/said")"

echo 'int main(void) { return 0; }' >"$work/empty.c"
${CC:-cc} -fsanitize=address "$work/empty.c" -o "$work/sanitized" || fail "no AddressSanitizer"
ASAN_OPTIONS=detect_leaks=0 "$work/sanitized" || fail "AddressSanitizer is disturbed"

# The user's hints for PnetCDF stay. A second evaluation changes nothing.
hints_in_rank() {
    on h1 0 "hints: $2." env PNETCDF_HINTS="$1" $ranks -x PNETCDF_HINTS "$work/pnetcdf" capstan:/hints.nc
}
hints_in_rank nc_driver=gio nc_driver=gio
hints_in_rank cb_nodes=2 "cb_nodes=2;nc_driver=mpiio"
on h1 0 "" "$capstan" env --root "$root"
[ "$(grep PRELOAD "$work/said")" = "$(echo "$exports" | grep PRELOAD)" ] ||
    fail "a second capstan env: $(cat "$work/said")"
on h1 0 "" "$capstan" down --root "$root" --purge
