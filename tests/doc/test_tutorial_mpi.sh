# SPDX-License-Identifier: BSD-3-Clause
# doc/tutorial-mpi.md prints what it shows. So do README's first jobs and doc/paths.md.
# shellcheck disable=SC2154,SC2034
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"
# shellcheck source=tests/doc/manual.sh
. "$top_srcdir/tests/doc/manual.sh"
# shellcheck source=tests/doc/tutorial.sh
. "$top_srcdir/tests/doc/tutorial.sh"

H5PY_ALWAYS_USE_MPI=1 /usr/bin/python3 -c 'import fsspec, h5py; assert h5py.get_config().mpi' ||
    skip "no fsspec, or no h5py for MPI"
[ -w /dev/fuse ] || skip "no /dev/fuse"
stand_in mpirun "${MPIRUN:-mpirun}"
unset CAPSTAN_ROOT

end_all() {
    for mount in mnt build/mnt tutorial/mnt; do "$capstan" umount "$work/$mount"; done
    for place in .capstan/local tutorial/cluster; do "$capstan" down --root "$work/$place"; done
}
trap 'end_all >/dev/null 2>&1; end' EXIT

tutorial_varies="s,$work,/home/alice,g; s/^cluster [0-9a-f]+:/cluster:/
    s/^(mode|uid|gid|ino|read|written|changed) .*/\\1/; s/(process|commit:) [0-9]+/\\1/
    s/[0-9]+ aggregators, [0-9]+ rounds//; /^capstan: [a-z ]+: /s/[0-9.]+ (s|B|.iB)\\>//g; s/saved: [0-9]+ files?//"
tutorial doc/tutorial-mpi.md

# The ranks' lines may run together.
tutorial_varies="$tutorial_varies; /^capstan: /d; s/bytearray\\(b'Capstan'\\)/&\\n/g"
tutorial_edit='/^    mkdir -p data\|^    capstan up/,/^```$/!d'
mkdir build && cp "$top_srcdir/README" . || exit 99
tutorial README env -C build

"$capstan" down --purge
tutorial_edit=
tutorial doc/paths.md
