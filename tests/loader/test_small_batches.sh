# SPDX-License-Identifier: BSD-3-Clause
# Small batches are read many steps at a time, within memory_max. A failure still
# comes in the step that it concerns, and a damaged block does not reach the program.
# shellcheck disable=SC2154 # the two libraries set work, root, capstan and python
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

find_python json || skip "$python_lacks"
script=$top_srcdir/tests/loader/test_small_batches.py

cluster_up --servers 2 --targets 2 --stripe-size 65536
"$python" "$script" make "$work/set" || fail "make"
"$capstan" index --record-size 1500 "$work/set" || fail "index"

# Record 611 is damaged on a disk, or changed; 611 to 799 are cut off; 600 to 799
# are gone.
"$capstan" put -r "$work/set" /damaged || fail "put"
object=$(grep -rl --binary-files=text '      611,' "$root") || fail "no object"
at=$(grep -abo '      611,' "$object" | sed -n '9s/:.*//p')
printf X | dd of="$object" bs=1 seek="$at" conv=notrunc 2>/dev/null
"$capstan" put -r "$work/set" /whole || fail "put"
printf X | dd of="$work/set/3" bs=1 seek=16600 conv=notrunc 2>/dev/null
"$capstan" put -r "$work/set" /changed || fail "put"
truncate -s 16600 "$work/set/3"
"$capstan" put -r "$work/set" /cut || fail "put"
rm "$work/set/3"
"$capstan" put -r "$work/set" /gone || fail "put"

mpi 2 "$python" "$script" whole capstan:/whole || fail "whole"
mpi 2 "$python" "$script" fails capstan:/damaged -5 611 1 || fail "damaged"
mpi 2 "$python" "$script" fails capstan:/changed -74 611 1 || fail "changed"
# Unchecked, these two get past the open, as if they had changed after it.
mpi 2 "$python" "$script" fails capstan:/cut -5 611 189 0 || fail "cut"
mpi 2 "$python" "$script" fails capstan:/gone -2 600 200 0 || fail "gone"
"$python" "$script" members "$work/members" "$capstan" || fail "members"
