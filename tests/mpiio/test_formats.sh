# SPDX-License-Identifier: BSD-3-Clause
# Drawn programs of PnetCDF and HDF5 with all hints, on a mount, against OMPIO
# (test_formats.c). SEED and SEEDS choose others.
# shellcheck disable=SC2154 # the library sets work
. "$top_srcdir/tests/posix/lib.sh"

src=$top_srcdir/tests/mpiio
seed=${SEED:-${CAPSTAN_SEED:-$$}}
seeds=${SEEDS:-12}
need_fuse
pkg-config --exists pnetcdf hdf5-openmpi || skip "built without PnetCDF or parallel HDF5"

# build NAME LIBRARY...
build() {
    name=$1
    shift
    # shellcheck disable=SC2046
    "$MPICC" -I"$top_srcdir/src" $(pkg-config --cflags pnetcdf hdf5-openmpi) \
        "$src/test_formats.c" -o "$work/$name" "$@" || fail "test_formats.c does not build"
}

# compare RANKS PROGRAM: the next seeds.
compare() {
    OMPI_MCA_io=capstan,ompio OMPI_MCA_io_capstan_verbose=1 \
        mpi "$1" "$work/$2" "$work/mnt/" "$work/local/" "$seed" "$seeds" >"$work/out" 2>&1 ||
        fail "$2, $1 ranks: $(grep -av 'served by\|^capstan' "$work/out")"
    grep -aq '/mnt/.*served by capstan' "$work/out" && ! grep -aq '/local/.*served by' "$work/out" ||
        fail "the wrong engines: $(cat "$work/out")"
    [ "$(grep -ac 'capstan_write_behind is ignored' "$work/out")" = 1 ] || fail "not one warning"
    echo "$seeds seeds from $seed: $2, $1 ranks"
    seed=$((seed + seeds))
}

keys=$(sed -n 's/^ *X(\([a-z_]*\),.*/\1/p' "$top_srcdir/adio/common/hints.c")
for key in ${keys:?}; do
    grep -q "{\"$key\"" "$src/test_formats.c" || fail "test_formats.c does not draw $key"
done

cluster_up --servers 2
mount_up "$work/mnt"
mkdir "$work/local"
# shellcheck disable=SC2046
build shared $(pkg-config --libs pnetcdf hdf5-openmpi)
compare 2 shared
CAPSTAN_NODE_RANKS=2 compare 3 shared
