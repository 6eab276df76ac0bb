# SPDX-License-Identifier: BSD-3-Clause
# A step costs its bytes and one request a target, and a rank opens a file once,
# however many files there are: by the servers' counters. Local files are read with
# few descriptors.
# shellcheck disable=SC2154 # the two libraries set work, capstan and python
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

find_python json || skip "$python_lacks"
script=$top_srcdir/tests/loader/test_many_files.py
targets=4 files=300 steps=12 bytes=$((2 * 1200 * 3000))

cluster_up --servers 2 --targets 2 --stripe-size 8192
"$python" "$script" make "$work/many" || fail "make"
"$capstan" index --record-size 3000 "$work/many" || fail "index"
"$capstan" put -r "$work/many" /many || fail "put"

# costs READERS BYTES COMMAND...: so many processes read in each step. Beside that
# there is the index, and on a slow machine some requests are sent twice.
costs() {
    most=$(($1 * steps * targets)) wanted=$2
    shift 2
    reads=$(counter reads) sent=$(counter bytes_sent)
    "$@" || fail "$*"
    reads=$(($(counter reads) - reads)) sent=$(($(counter bytes_sent) - sent))
    echo "$reads requests for $most, $sent bytes for $wanted: $*"
    [ $reads -le $((most + most / 4 + 16)) ] || fail "too many requests"
    [ $sent -ge "$wanted" ] && [ $sent -le $((wanted + wanted / 4)) ] ||
        fail "other bytes were sent than the samples have"
}

costs 2 $bytes mpi 2 "$python" "$script" load capstan:/many $files
costs 1 $bytes mpi 3 "$python" "$script" load capstan:/many $files group=3
costs 2 $bytes mpi 2 "$python" "$script" load capstan:/many 2400 files_max=2
costs 1 $((bytes / 2)) "$python" "$script" load capstan:/many $files alone=1

# In C, without a thread.
costs 2 $bytes load 4 capstan:/many epochs=2 batch=200 group=2 progress=1
opens=$(sed -n 's/.* opens \([0-9]*\) .*/\1/p' "$work/out")
[ "$opens" -le $files ] || fail "$opens opens of $files files"

# A batch has more files than the process may have descriptors.
few() {
    mpi 1 sh -c 'ulimit -n 100 && exec "$@"' sh "$python" "$script" load "$@"
}
few "$work/many" 2400 || fail "local files, few descriptors"
(export OMPI_MCA_io=ompio && few "$work/many" 2400) || fail "OMPIO, few descriptors"
prlimit --nofile=100 "$python" "$script" load "$work/many" 1200 alone=1 ||
    fail "alone, few descriptors"

# What one rank of a group cannot read is the error of all. Unchecked, the open
# lets the missing file pass.
"$capstan" rm /many/123 || fail "rm"
load 4 capstan:/many epochs=1 batch=200 group=2 unchecked=1 fails=-2 -- \
    capstan:/many epochs=1 batch=200 group=4 progress=1 unchecked=1 fails=-2
grep -q "cannot open capstan:/many/123" "$work/out" || fail "$(cat "$work/out")"
