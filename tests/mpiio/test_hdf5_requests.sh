# SPDX-License-Identifier: BSD-3-Clause
# The job `load` of benchmarks/hdf5_jobs reads a model in 5,400 small calls, and takes a
# twentieth as many requests. A file that is not sealed takes one more for each lease that has
# ended; only the bound of these follows from the job's time.
# Shuffled rows move hardly more than their bytes.
# shellcheck shell=sh disable=SC2154 # the libraries set work and capstan
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/cluster/lib.sh"

flags=$(pkg-config --cflags --libs hdf5-openmpi 2>/dev/null) ||
    skip "no parallel HDF5 (Debian: libhdf5-openmpi-dev)"
# shellcheck disable=SC2086
"$MPICC" "$top_srcdir/benchmarks/src/hdf5_jobs.c" -o "$work/jobs" $flags || exit 1
export CAPSTAN_NO_SHORTCUT=1 # as from another machine

# job FILE JOB: sets seconds, requests, leases and sent
job() {
    requests=$(counter requests) sent=$(counter bytes_sent) leases=$(counter leases)
    seconds=$(mpi 4 "$work/jobs" "capstan:/$1" "$2") || fail "the job $2"
    requests=$(($(counter requests) - requests)) sent=$(($(counter bytes_sent) - sent))
    leases=$(($(counter leases) - leases))
    echo "$2: $seconds s, $requests requests, $leases leases, $sent bytes"
}

# However slow the machine is, few requests neither fetch a block nor renew its lease.
is_cached() {
    [ $((requests - leases)) -le $most ]
}

cluster_up --servers 2
job model save
CAPSTAN_READAHEAD=0 job model load
unset CAPSTAN_READAHEAD
most=$((requests / 20)) bytes=$sent
[ $most -gt 250 ] || fail "HDF5 makes only $requests requests"
! is_cached || fail "the check passes without the cache"

job model load
is_cached || fail "$requests requests, of which only $leases took a lease"
# Each of 4 ranks renews the leases of 2 columns at most 100 times a second.
renewals=$(awk "BEGIN { print int($seconds * 800) }")
[ $requests -le $((most / 2 + renewals)) ] || fail "$requests requests in $seconds s"

"$capstan" seal /model || fail "seal"
job model load
[ $requests -le $most ] || fail "$requests requests for a sealed file, not $most"
[ $sent -le $((bytes * 6 / 5)) ] || fail "$sent bytes for a sealed file, not $bytes"

[ -z "${CAPSTAN_TEST_SHORT-}" ] || { echo "left out of a short run: shuffled rows"; exit 0; }
job set fill
for rows in rows chunks; do
    job set $rows
    [ $sent -le $((8192 * 12288 * 6 / 5)) ] || fail "$rows: $sent bytes"
done
