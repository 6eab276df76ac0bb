# SPDX-License-Identifier: BSD-3-Clause
# Files as people have them (test_inputs.py), and random image folders (test_trees.py):
# SEEDS of them, from FIRST on.
. "$top_srcdir/tests/mpi/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

find_python sys || skip "$python_lacks (Debian: python3-mpi4py python3-numpy)"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
[ -x "$capstan" ] || skip "no capstan program in this build tree"

mpi 1 "$python" "$top_srcdir/tests/dataset/test_inputs.py" "$work/inputs" "$capstan" ||
    die "inputs"
mpi 1 "$python" "$top_srcdir/tests/dataset/test_trees.py" "$work/trees" "$capstan" \
    "${FIRST:-${CAPSTAN_SEED:-$$}}" "${SEEDS:-24}" || die "trees"
