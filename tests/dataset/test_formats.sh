# SPDX-License-Identifier: BSD-3-Clause
# Tar and TFRecord files as people have them, read as other tools read them.
. "$top_srcdir/tests/mpi/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

find_python sys || skip "$python_lacks (Debian: python3-mpi4py python3-numpy)"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
[ -x "$capstan" ] || skip "no capstan program in this build tree"

test=$top_srcdir/tests/dataset/test_formats.py
mkdir "$work/data"
"$python" "$test" make "$work/data" "$capstan" || die "make"
for n in 1 3; do
    mpi "$n" "$python" "$test" check "$work/data" 2>"$work/err" ||
        die "$n ranks: $(cat "$work/err")"
done

# What is plain has a plain index: that of pack, byte by byte.
make_tree
"$capstan" pack "$work/tree" "$work/tar" && cp "$work/tar/index" "$work/index" &&
    "$capstan" index "$work/tar" && cmp "$work/tar/index" "$work/index" ||
    die "pack and index differ"
