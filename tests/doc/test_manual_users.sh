# SPDX-License-Identifier: BSD-3-Clause
# The examples of the pages on HDF5, on IOR and on choosing, as they stand there.
# shellcheck disable=SC2154
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"
# shellcheck source=tests/doc/manual.sh
. "$top_srcdir/tests/doc/manual.sh"

cluster_up
follow doc/choosing.md "Ways to keep files"
[ "$("$capstan" get /work/file -)" = result ] || fail "the file has not come back"

pkg-config --exists hdf5-openmpi && /usr/bin/python3 -c 'import h5py, mpi4py' ||
    skip "no parallel HDF5 and h5py; the page on choosing is good"
[ -c /dev/fuse ] || skip "no /dev/fuse; the page on choosing is good"
trap '"$capstan" umount "$work/mnt" 2>/dev/null; end' EXIT
stand_in python3 /usr/bin/python3
follow doc/hdf5.md
follow doc/hdf5.md "h5py with MPI"
[ "$(grep -o '0, 1' said | wc -l)" = 2 ] || fail "the ranks have not read the rows"
for way in 1 2; do
    follow doc/hdf5.md "h5py without MPI" "$way"
    grep -Fqx '[1, 1, 1]' said || fail "h5py has not read the row"
done

if command -v ior && command -v mdtest; then
    follow doc/ior.md
    follow doc/ior.md mdtest all
else
    echo "left out: doc/ior.md, for ior and mdtest are not on PATH"
fi
