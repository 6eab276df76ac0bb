#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# More of verbs;ofi_rxm in one emulated machine, for tests/run --full: a target on the
# NVMe drive under MPI, a mount, the loader and PyTorch; `capstan up' and `check' where
# something is wrong. RDMA_SEEDS of the conformance program are run (5).
# shellcheck disable=SC2317,SC2154 # cases are called by their names
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
. "$top_srcdir/tests/rdma/lib.sh"

# --- A server for verbs alone, with targets on the drive and in memory ---

write_cluster() {
    mkdir t1 t2
    cat >cluster.yaml <<END
cluster: 7d3c1a55
auth: none
provider: verbs;ofi_rxm
defaults: {stripe_size: 262144}
servers:
  - name: s1
    node: $GUEST_ADDRESS
    targets:
      - {id: 1, service: 40001, directory: $PWD/t1, device: $GUEST_NVME, buffered: false}
      - {id: 2, service: 40002, directory: $PWD/t2}
END
    capstan format "$GUEST_NVME"
}

with_server() {
    export CAPSTAN_CLUSTER=$PWD/cluster.yaml
    [ -z "${SERVER:-}" ] || return 0
    [ -e cluster.yaml ] || write_cluster || return 1
    : >server.log
    capstan-server --cluster cluster.yaml --name s1 >>server.log 2>&1 &
    export SERVER=$!
    until grep -q ' ready: ' server.log; do
        kill -0 "$SERVER" || { unset SERVER; return 1; }
        sleep 0.5
    done
}

kill_server() {
    [ -z "${SERVER:-}" ] || { kill -KILL "$SERVER"; wait "$SERVER"; }
    unset SERVER
}

with_env() (
    eval "$(capstan env)"
    "$@"
)

ranks() {
    with_env mpirun --oversubscribe --bind-to none -n 2 "$@"
}

case_copy() {
    copies_by rdma
}

case_conformance() {
    by_rdma $((seeds * 4096)) ranks "$top_builddir/tests/mpi/conformance" \
        --seeds "$seeds" --timeout $patience_s capstan:/conformance
}

case_collective() {
    by_rdma 6000000 ranks "$programs/together"
}

# The mount's session lives through a restart of the server.
case_mount() {
    local status=0
    capstan put data /old && mkdir -p mount && capstan mount mount || return 1
    cp data mount/copy && cmp data mount/copy && kill_server && with_server &&
        cmp data mount/old || status=1
    capstan umount mount && return $status
}

case_many_files() {
    local script=$top_srcdir/tests/rdma/many_files.py
    python3 "$script" files && capstan put -r files / &&
        capstan index --format raw capstan:/files/small &&
        capstan index --format raw capstan:/files/large &&
        by_rdma 11000000 ranks python3 "$script"
}

# Each worker loads its own libfabric.
case_workers() {
    with_env python3 "$top_srcdir/tests/rdma/workers.py"
}

case_limit() {
    says "limited to 8 MiB (ulimit -l)" unprivileged 8192 capstan ls / &&
        says "-> put '* - memlock unlimited'" unprivileged 8192 \
            capstan check --timeout $patience_s &&
        says "all is well" check
}

# --- Clusters of `capstan up' ---

check() {
    capstan check --timeout $patience_s
}

up() {
    capstan up --wait $patience_s "$@"
}

down() {
    capstan down --wait $patience_s "$@"
}

# A device cannot be removed while a process has it open.
without_servers() {
    kill_server
    unset CAPSTAN_CLUSTER
    [ ! -e ~/.capstan/local/cluster.yaml ] || down --purge
}

case_fabric() {
    says "does what Capstan assumes" \
        capstan check --fabric --provider 'verbs;ofi_rxm' --wait $patience_s
}

case_up_provider() {
    says "RDMA at $GUEST_ADDRESS" up --provider 'verbs;ofi_rxm' && copies_by rdma
}

case_short_messages() {
    says "network: RDMA" up && FI_OFI_RXM_SAR_LIMIT=20000 says \
        "set FI_OFI_RXM_SAR_LIMIT to 65536" capstan status --timeout $patience_s &&
        FI_OFI_RXM_SAR_LIMIT=65536 copies_by rdma
}

case_up_limit() {
    says "network: TCP, since locked memory" unprivileged 8192 capstan up --wait $patience_s &&
        copies_by tcp && says "network: RDMA" up --rdma on && copies_by rdma &&
        down && says "network: RDMA" up
}

# The remedy is followed.
case_port_down() {
    local status=0
    says "network: RDMA" up && ip link set card0 down || return 1
    says "port 1 of RDMA device rxe0 is down -> \`ip link set card0 up\`" check &&
        copies_by tcp || status=1
    ip link set card0 up && says "all is well" check && copies_by rdma && return $status
}

case_two_cards() {
    local status=0
    says "network: RDMA" up --targets 1 && down && ip link add card1 up mtu 9000 type dummy &&
        ip address add 198.51.100.1/24 dev card1 && rdma link add rxe1 type rxe netdev card1 ||
        return 1
    sed -i "/^    node:/a\\    cards: [$GUEST_ADDRESS, 198.51.100.1]" ~/.capstan/local/cluster.yaml
    up && LOCAL_RANK=0 copies_by rdma && LOCAL_RANK=1 GUEST_DEVICE=rxe1 copies_by rdma &&
        ip link set card1 down && LOCAL_RANK=1 copies_by rdma || status=1
    down --purge && rdma link delete rxe1 && ip link delete card1 && return $status
}

case_no_device() {
    says "network: RDMA" up && capstan put data / && down &&
        rdma link delete "$GUEST_DEVICE" &&
        CAPSTAN_CLUSTER=~/.capstan/local/cluster.yaml \
            says "this host has no RDMA device -> install" capstan check &&
        says "this host has no RDMA device" up &&
        up --rdma off && capstan get /data again && cmp data again
}

inside() {
    seeds=$1
    guest_enter
    run_cases with_server copy conformance collective mount forked late many_files \
        workers limit
    run_cases without_servers fabric up_provider short_messages up_limit \
        port_down two_cards no_device
    verdict
}

[ $# = 0 ] || { "$@"; exit; }
guest_prepare
export GUEST_SECONDS=${GUEST_SECONDS:-3500}
(guest_run inside "${RDMA_SEEDS:-5}")
