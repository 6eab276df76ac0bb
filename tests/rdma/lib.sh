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
#   run_cases NAME...       functions case_NAME, else cases of `buffers'; all are
#                           run, and the status says whether all worked. RDMA_CASES
#                           names those that are wanted
#   start_server NAME       of $CAPSTAN_CLUSTER; its process is $SERVER
#   packets                 how many the RDMA device has received
#   unprivileged KIB CMD... without the right to pin more than that
#   says TEXT COMMAND...    does it print that?

top_srcdir=$(realpath "$top_srcdir")
top_builddir=$(realpath "$top_builddir")
programs=$top_builddir/tests/rdma

guest_prepare() {
    work=$(mktemp -d) || exit 1
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM
    export GUEST_STATE=${GUEST_STATE:-$work/state} GUEST_CPUS=${GUEST_CPUS:-1}
}

guest_run() {
    exec "$top_srcdir/tests/rdma/guest" env top_srcdir="$top_srcdir" \
        top_builddir="$top_builddir" RDMA_CASES="${RDMA_CASES:-}" \
        bash "$(realpath "$0")" "$@"
}

# Libtool's wrappers are slow in emulation, and so is all else: hence the timeout.
guest_enter() {
    local src=$top_builddir/src
    export PATH=$src/tools/.libs:$src/server:$programs/.libs:$programs:/usr/bin:/usr/sbin
    export LD_LIBRARY_PATH=$src/client/.libs:$src/loader/.libs
    export CAPSTAN_FUSE=$src/posix/.libs/capstan-fuse CAPSTAN_TIMEOUT_MS=120000
    export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
    # MPI's own messages keep off the RDMA device.
    export OMPI_MCA_pml=ob1 OMPI_MCA_btl=self,vader,tcp OMPI_MCA_osc=sm,pt2pt
    export OMPI_MCA_mpi_yield_when_idle=1
    mkdir /run/test && cd /run/test || exit 1
    head -c 3500000 /dev/urandom >data
}

run_cases() {
    local name began status=0
    for name; do
        [[ -z $RDMA_CASES || " $RDMA_CASES " == *" $name "* ]] || continue
        began=$SECONDS
        if if declare -F "case_$name" >/dev/null; then "case_$name"; else
            buffers "$name"; fi >"$name.log" 2>&1; then
            echo "ok     $name ($((SECONDS - began)) s)"
            [ -z "$RDMA_CASES" ] || sed 's/^/       /' "$name.log"
        else
            echo "FAILED $name ($((SECONDS - began)) s)"
            tail -n 30 "$name.log" ./*server.log 2>&1 | sed 's/^/       /'
            status=1
        fi
    done
    return $status
}

start_server() {
    : >server.log
    capstan-server --cluster "$CAPSTAN_CLUSTER" --name "$1" >>server.log 2>&1 &
    export SERVER=$!
    until grep -q ' ready: ' server.log; do
        kill -0 "$SERVER" 2>/dev/null || return 1
        sleep 0.3
    done
}

packets() {
    rdma statistic show link "$GUEST_DEVICE/1" | grep -oP '\brcvd_pkts \K\d+'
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

# Packets hold 4096 bytes at most: their number proves which way the bytes took.
#   copies_by rdma|tcp [COMMAND THAT RUNS capstan...]
copies_by() {
    local before way=tcp
    before=$(packets)
    rm -f back
    "${@:2}" capstan put data / && "${@:2}" capstan get /data back &&
        cmp data back || return 1
    [ $(($(packets) - before)) -lt $((3500000 / 4096)) ] || way=rdma
    echo "the bytes went by $way"
    [ $way = "$1" ]
}

# A server for verbs alone, with targets on the drive and in memory.
case_start() {
    export CAPSTAN_CLUSTER=$PWD/cluster.yaml
    mkdir t1 t2
    cat >"$CAPSTAN_CLUSTER" <<END
cluster: 7d3c1a55
provider: verbs;ofi_rxm
defaults: {stripe_size: 262144}
servers:
  - name: s1
    node: $GUEST_ADDRESS
    targets:
      - {id: 1, service: 40001, directory: $PWD/t1, device: $GUEST_NVME, buffered: false}
      - {id: 2, service: 40002, directory: $PWD/t2}
END
    capstan format "$GUEST_NVME" && start_server s1 && copies_by rdma
}
