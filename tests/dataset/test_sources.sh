# SPDX-License-Identifier: BSD-3-Clause
# An index knows its files, and splits stay apart: test_sources.py. Under MPI all
# ranks get the refusal.
# shellcheck shell=sh disable=SC2154 # the libraries set work and python
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"

find_python sys || skip "$python_lacks (Debian: python3-mpi4py python3-numpy)"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"

cluster_up --servers 1 --targets 2 --stripe-size 65536
mpi 1 "$python" "$top_srcdir/tests/dataset/test_sources.py" "$work/sets" "$capstan" ||
    fail "sources"

make_records
"$capstan" index --record-size 96 "$work/flat" || fail "index"
"$capstan" put -r "$work/flat" /flat || fail "put"
"$capstan" cp capstan:/flat/records capstan:/flat/more || fail "cp"
load 3 capstan:/flat batch=16 epochs=1 fails=-116
grep -q "more was added.*: capstan index --record-size 96 capstan:/flat" "$work/out" ||
    fail "not told what to do: $(cat "$work/out")"
