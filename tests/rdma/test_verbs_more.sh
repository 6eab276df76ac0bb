#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# More of verbs;ofi_rxm in one emulated machine, for tests/run --full: a target on the
# NVMe drive under MPI, a mount and PyTorch; `capstan up' and `check' where something
# is wrong. RDMA_SEEDS of the conformance program are run (5).
# shellcheck disable=SC2317,SC2154 # cases are called by their names
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
. "$top_srcdir/tests/rdma/lib.sh"

ranks() (
    eval "$(capstan env)"
    mpirun --oversubscribe --bind-to none -n 2 "$@"
)

case_conformance() {
    local before
    before=$(packets)
    ranks "$top_builddir/tests/mpi/conformance" --seeds "$seeds" --timeout 600 \
        capstan:/conformance && echo "$(($(packets) - before)) RDMA packets"
}

case_collective() {
    ranks "$programs/together"
}

case_mount() {
    mkdir mount && capstan mount mount && cp data mount/copy && cmp data mount/copy
}

# The mount's session lives through it.
case_restart() {
    kill -KILL "$SERVER"
    wait "$SERVER"
    start_server s1 && cmp data mount/data && capstan umount mount
}

case_workers() {
    CAPSTAN_LOADER_LIBRARY=$top_builddir/src/loader/.libs/libcapstan_loader.so.0 \
        PYTHONPATH=$top_srcdir/src/python FI_UNIVERSE_SIZE=32 \
        python3 "$top_srcdir/tests/rdma/workers.py"
}

case_limit() {
    says "limited to 8 MiB (ulimit -l)" unprivileged 8192 capstan ls / &&
        says "-> put '* - memlock unlimited'" unprivileged 8192 capstan check &&
        says "all is well" capstan check
}

case_up_provider() (
    kill "$SERVER"
    unset CAPSTAN_CLUSTER
    says "RDMA at $GUEST_ADDRESS" capstan up --provider 'verbs;ofi_rxm' --wait 300 &&
        copies_by rdma && capstan down --purge
)

case_up_limit() (
    unset CAPSTAN_CLUSTER
    says "network: TCP, since locked memory" unprivileged 8192 capstan up --wait 300 &&
        copies_by tcp && says "network: RDMA" capstan up --rdma on --wait 300 &&
        copies_by rdma && capstan down && says "network: RDMA" capstan up --wait 300
)

# The remedy is followed.
case_port_down() (
    unset CAPSTAN_CLUSTER
    ip link set card0 down
    says "port 1 of RDMA device rxe0 is down -> \`ip link set card0 up\`" capstan check &&
        copies_by tcp && ip link set card0 up && says "all is well" capstan check &&
        copies_by rdma
)

case_no_device() (
    export CAPSTAN_CLUSTER=~/.capstan/local/cluster.yaml
    capstan down && rdma link delete "$GUEST_DEVICE" &&
        says "this host has no RDMA device -> install" capstan check &&
        says "this host has no RDMA device" capstan up --wait 300 &&
        capstan up --rdma off --wait 300 && capstan get /data again && cmp data again
)

inside() {
    seeds=$1
    guest_enter
    run_cases start conformance collective mount restart forked late workers limit \
        up_provider up_limit port_down no_device
}

[ $# = 0 ] || { "$@"; exit; }
guest_prepare
export GUEST_SECONDS=${GUEST_SECONDS:-3000}
(guest_run inside "${RDMA_SEEDS:-5}")
