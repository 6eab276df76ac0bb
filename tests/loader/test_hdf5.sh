# SPDX-License-Identifier: BSD-3-Clause
# Rows of HDF5 datasets as samples, on a cluster: written by parallel HDF5,
# indexed by it; loaded without it, and by it where they are chunked, compressed or
# not yet written; and what is said of those that cannot be read.
# test_matrix.sh has every tail and number of ranks.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

hdf5_have || skip "$hdf5_lacks"
tool=$hdf5_index

cluster_up --servers 2 --targets 2 --stripe-size 65536
"$capstan" mkdir /h || fail "mkdir"
mpi 3 "$work/make_hdf5" capstan:/h/ "$work/flat" || fail "writing"
mpi 4 "$tool" capstan:/h /group/rows a.h5 b.h5 || fail "indexing"
load 3 capstan:/h epochs=2 tail=2 batch=24 flat="$work/flat"
mpi 4 "$tool" capstan:/h /group/rows chunked.h5 packed.h5 >"$work/out" ||
    fail "indexing what is chunked"
grep -q "to be read by HDF5" "$work/out" || fail "not to be read by HDF5"
load 3 capstan:/h epochs=2 tail=2 batch=24 flat="$work/flat" -- \
    capstan:/h epochs=2 tail=1 batch=24 flat="$work/flat" depth=4 \
    progress=2 -- \
    capstan:/h epochs=1 tail=2 batch=7 flat="$work/flat" independent=1
echo "ok: chunked and compressed"

# refuses WORDS OPERAND...: to be indexed.
refuses() {
    words=$1
    shift
    mpi 2 "$tool" "$@" >"$work/out" 2>&1 && fail "$* was indexed"
    grep -qF -- "$words" "$work/out" ||
        fail "$* did not say '$words': $(cat "$work/out")"
}
refuses "a.h5: cannot open /group/none" capstan:/h /group/none a.h5
refuses "none.h5: cannot open it" capstan:/h /group/rows none.h5

# As serial programs leave them: with fewer chunks than rows, with none.
# shellcheck disable=SC2086
"$MPICC" "$top_srcdir/tests/loader/make_gaps.c" \
    -o "$work/make_gaps" $hdf5_flags || fail "make_gaps does not build"
mkdir "$work/gaps" "$work/changed"
"$work/make_gaps" "$work/gaps" "$work/rows" || fail "make_gaps"
"$capstan" put -r "$work/gaps" capstan:/gaps || fail "put"
gaps="late early none whole some last packed unpacked junk"
mpi 3 "$tool" capstan:/gaps rows $(printf '%s.h5 ' $gaps) >"$work/out" ||
    fail "indexing what has gaps"
load 4 capstan:/gaps epochs=2 tail=2 batch=24 flat="$work/rows" -- \
    capstan:/gaps epochs=1 tail=1 batch=5 flat="$work/rows" depth=3 \
    progress=1
refuses "lacks its filter squeeze" capstan:/gaps rows squeezed.h5
mkdir "$work/plugins"
export HDF5_PLUGIN_PATH="$work/plugins"
: >"$HDF5_PLUGIN_PATH/libsqueeze.so"
refuses "filter squeeze does not load" capstan:/gaps rows squeezed.h5
# shellcheck disable=SC2086
"$MPICC" -shared -fPIC "$top_srcdir/tests/loader/make_gaps.c" \
    -o "$HDF5_PLUGIN_PATH/libsqueeze.so" $hdf5_flags || fail "no plugin"
mpi 1 "$tool" capstan:/gaps rows squeezed.h5 >"$work/out" ||
    fail "a filter with a plugin"
unset HDF5_PLUGIN_PATH
echo "ok: chunks that are not there"

# Files that were written again behind their index: with one more row, and with
# fewer. The open finds another size of the file, or HDF5 another number of rows.
"$work/make_gaps" "$work/changed" "$work/changed.rows" 12 || fail "make_gaps"
for name in some packed; do
    mpi 2 "$tool" capstan:/gaps rows $name.h5 >"$work/out" || fail "indexing"
    "$capstan" cp "capstan:/gaps/$name.h5" capstan:/fewer.h5
    "$capstan" put "$work/changed/$name.h5" capstan:/gaps || fail "put"
    load 3 capstan:/gaps epochs=1 tail=2 batch=11 fails=-116
    grep -q "$name.h5.* was changed after it was indexed.*capstan-index-hdf5" \
        "$work/out" || fail "not told that $name.h5 grew: $(cat "$work/out")"
    mpi 2 "$tool" capstan:/gaps rows $name.h5 >"$work/out" || fail "indexing"
    "$capstan" cp capstan:/fewer.h5 "capstan:/gaps/$name.h5"
    load 3 capstan:/gaps epochs=1 tail=2 batch=12 unchecked=1 fails=-5
    grep -q "$name.h5.*changed since it was indexed, to 11 rows" "$work/out" ||
        fail "not told that $name.h5 has changed: $(cat "$work/out")"
done
mpi 2 "$tool" capstan:/h /group/rows a.h5 >"$work/out" || fail "indexing"
"$capstan" cp capstan:/h/b.h5 capstan:/h/a.h5 || fail "cp"
load 3 capstan:/h epochs=1 tail=2 batch=11 fails=-116
grep -q "run: capstan-index-hdf5 capstan:/h /group/rows a.h5$" "$work/out" ||
    fail "not told the command: $(cat "$work/out")"
load 3 capstan:/h epochs=1 tail=2 batch=11 unchecked=1 fails=-5
grep -q "a.h5: .*\`capstan-index-hdf5' makes a new index" "$work/out" ||
    fail "not told that a.h5 has changed: $(cat "$work/out")"
echo "ok: refused what cannot be indexed, or has changed"
