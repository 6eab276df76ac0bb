# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2154
# What tests over soft RoCE share. To be sourced by bash. A test runs itself again
# in a guest, with the name of one of its functions as argument.
#
# Outside:
#   guest_prepare           make $work; GUEST_STATE keeps the kernel between runs
#   guest_run FUNCTION      boot, and call it there, in place of this subshell
# Inside:
#   guest_enter             find the build's programs, go to an empty directory
#   run_cases SETUP NAME... functions case_NAME, else cases of `buffers'. SETUP is called
#                           before each, so that any case can run alone: RDMA_CASES
#                           names those that are wanted
#   verdict                 have all cases worked, and were all that are wanted found?
#   packets                 how many the RDMA device has received
#   by_rdma BYTES CMD...    does it work, and move at least so much by RDMA?
#   unprivileged KIB CMD... without the right to pin more than that
#   says TEXT COMMAND...    does it print that?

top_srcdir=$(realpath "$top_srcdir")
top_builddir=$(realpath "$top_builddir")
programs=$top_builddir/tests/rdma
self=$(realpath "$0")
patience_s=900 # of whatever has a deadline: emulation on a busy machine is slow
data_bytes=3500000

guest_prepare() {
    work=$(mktemp -d) || exit 1
    trap 'rm -rf --one-file-system "$work"' EXIT
    trap 'exit 1' HUP INT TERM
    export GUEST_STATE=${GUEST_STATE:-$work/state} GUEST_CPUS=${GUEST_CPUS:-1}
}

guest_run() {
    exec "$top_srcdir/tests/rdma/guest" env top_srcdir="$top_srcdir" \
        top_builddir="$top_builddir" RDMA_CASES="${RDMA_CASES:-}" bash "$self" "$@"
}

# Libtool's wrappers are slow in emulation.
guest_environment() {
    local src=$top_builddir/src
    export PATH=$src/tools/.libs:$src/server:$programs/.libs:$programs:/usr/bin:/usr/sbin
    export LD_LIBRARY_PATH=$src/client/.libs:$src/loader/.libs
    export CAPSTAN_FUSE=$src/posix/.libs/capstan-fuse CAPSTAN_TIMEOUT_MS=${patience_s}000
    export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
    # MPI's own messages keep off the RDMA device.
    export OMPI_MCA_pml=ob1 OMPI_MCA_btl=self,vader,tcp OMPI_MCA_osc=sm,pt2pt
    export OMPI_MCA_mpi_yield_when_idle=1
    unset CAPSTAN_TEST_MEMORY # a guest has its own /dev/shm
}

guest_enter() {
    guest_environment
    mkdir -p ~/test && cd ~/test || exit 1
    [ -e data ] || head -c $data_bytes /dev/urandom >data
    touch results
}

is_wanted() {
    [[ -z $RDMA_CASES || " $RDMA_CASES " == *" $1 "* ]]
}

run_case() {
    if declare -F "case_$1" >/dev/null; then "case_$1"; else buffers "$1"; fi
}

# Output is not held back: a guest that runs out of time shows where.
run_cases() {
    local name began result
    for name in "${@:2}"; do
        is_wanted "$name" || continue
        echo "=== $name"
        began=$SECONDS result=ok
        { "$1" && run_case "$name"; } 2>&1 || result=FAILED
        [ $result = ok ] || tail -v -n 20 ./*.log ~/.capstan/local/*.log 2>/dev/null
        echo "$result $name ($((SECONDS - began)) s)" | tee -a results
    done
}

verdict() {
    local name
    for name in $RDMA_CASES; do
        grep -q " $name " results || echo "FAILED $name: no such case" >>results
    done
    echo "=== results"
    cat results
    [ -s results ] && ! grep -q ^FAILED results
}

# soon COMMAND...: until it works.
soon() {
    local end=$((SECONDS + patience_s))
    until "$@"; do
        [ $SECONDS -lt $end ] || { echo "not within $patience_s s: $*"; return 1; }
        sleep 1
    done
}

packets() {
    rdma statistic show link "$GUEST_DEVICE/1" | grep -oP '\brcvd_pkts \K\d+'
}

# Packets hold 4096 bytes at most: their number proves which way the bytes took.
by_rdma() {
    local before count
    before=$(packets)
    "${@:2}" || return 1
    count=$(($(packets) - before))
    echo "$count RDMA packets"
    [ $count -ge $(($1 / 4096)) ]
}

unprivileged() (
    ulimit -l "$1"
    exec setpriv --bounding-set -ipc_lock "${@:2}"
)

says() {
    local said
    said=$("${@:2}" 2>&1)
    echo "$said"
    [[ $said == *"$1"* ]] || { echo "expected: $1"; return 1; }
}

#   copies_by rdma|tcp [COMMAND THAT RUNS capstan...]
copies_by() {
    local before way=tcp
    before=$(packets)
    rm -f back
    "${@:2}" capstan put data / && "${@:2}" capstan get /data back &&
        cmp data back || return 1
    [ $(($(packets) - before)) -lt $((data_bytes / 4096)) ] || way=rdma
    echo "the bytes went by $way"
    [ $way = "$1" ]
}
