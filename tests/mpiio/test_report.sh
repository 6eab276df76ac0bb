# SPDX-License-Identifier: BSD-3-Clause
# CAPSTAN_REPORT counts independent calls apart from collective ones, and gives advice only
# where there is waste.
# shellcheck shell=sh disable=SC2154 # the libraries set work
. "$top_srcdir/tests/cluster/lib.sh"

/usr/bin/python3 -c 'import h5py, mpi4py' || skip "no h5py (Debian: python3-h5py-mpi)"
cluster_up --servers 1
CAPSTAN_REPORT=1 mpi 3 /usr/bin/python3 "$top_srcdir/tests/mpiio/test_report.py" 2>"$work/out" ||
    fail "$(cat "$work/out")"
cat "$work/out"

# says FILE PATTERN
says() { grep -Eq "^capstan: capstan:/$1: $2" "$work/out" || fail "$1 does not say '$2'"; }
lacks() { ! grep -Eq "^capstan: capstan:/$1: $2" "$work/out" || fail "$1 says '$2'"; }

says together "3 ranks, 1 collectives"
lacks together "(independent|advice)"
says same "independent: 6 reads of 6291456 bytes, 0 writes of 0 bytes; [0-9]+ requests, 6291456 bytes"
says same "advice: about 3 ranks read the same bytes"
says apart "independent: 6 reads of 3147264 bytes, 0 writes of 0 bytes; [0-9]+ requests, 3147264 bytes"
lacks apart advice
says reads "independent: 1200 reads of 2457600 bytes, 0 writes of 0 bytes; 1200 requests, 2457600 bytes"
says reads "advice: small reads"
says writes "independent: 0 reads of 0 bytes, 1200 writes of 2457600 bytes; 1200 requests, 2457600 bytes"
says writes "advice: small writes"
says direct.h5 "3 ranks, 1 collectives"
grep indexed.h5 "$work/out" | grep -q ' 0 collectives' ||
    echo "this h5py reads collectively by indexing too"
