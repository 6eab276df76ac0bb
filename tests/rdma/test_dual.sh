#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Servers that listen on two networks, without a guest: libfabric's tcp;ofi_rxm at a
# second loopback address takes the place of RDMA.
# shellcheck disable=SC2154
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -eu
. "$top_srcdir/tests/lib/common.sh"
capstan=$(realpath "$top_builddir/src/tools/capstan")
work=$(mktemp -d)
trap '"$capstan" down --root "$work/root" >/dev/null 2>&1; rm -rf --one-file-system "$work"' EXIT
trap 'exit 1' HUP INT TERM
export HOME=$work CAPSTAN_CLUSTER=$work/root/cluster.yaml
unset SLURM_JOB_ID
cd "$work"

show_logs() {
    cat said root/*.log
}

# says TEXT COMMAND...
says() {
    "${@:2}" >said 2>&1 || :
    grep -qF -- "$1" said || fail "${*:2} did not say: $1"
}

copies() {
    rm -f back
    "$@" "$capstan" get /data back
    cmp data back
    head -c 3000000 /dev/urandom >data
    "$@" "$capstan" put data /
}

"$capstan" up --root root --servers 2 --stripe-size 64k --rdma off --wait 120
head -c 3000000 /dev/urandom >data
"$capstan" put data /
"$capstan" down --root root
sed -i -e "/^    node:/a\\    rdma: '127.0.0.2'" \
    -e "/^provider:/a rdma_provider: 'tcp;ofi_rxm'" "$CAPSTAN_CLUSTER"
says "clients without a card use TCP" "$capstan" up --root root --wait 120

copies env
copies env CAPSTAN_RDMA=0
copies env CAPSTAN_RDMA=0 CAPSTAN_NO_SHORTCUT=1
copies env CAPSTAN_FABRIC=/none/libfabric.so
copies env CAPSTAN_NO_SHORTCUT=1
says "This host uses RDMA" "$capstan" status --timeout 60
grep -qE ' [1-9][0-9]* over RDMA, [1-9][0-9]* over TCP' said || fail "sessions are not counted"
says "This host uses TCP: /none/libfabric.so" \
    env CAPSTAN_FABRIC=/none/libfabric.so "$capstan" status --timeout 60
says '"network": "tcp"' env CAPSTAN_RDMA=0 "$capstan" status --json --timeout 60

sed '0,/^    rdma:/{/^    rdma:/d}' "$CAPSTAN_CLUSTER" >half.yaml
says "servers[0].rdma: is missing" env CAPSTAN_CLUSTER=half.yaml "$capstan" ls /
sed "s/^provider:.*/provider: shm/" "$CAPSTAN_CLUSTER" >shm.yaml
says "provider: must be capstan-tcp" env CAPSTAN_CLUSTER=shm.yaml "$capstan" ls /
says "neither on nor off" "$capstan" up --root root --rdma yes
says "cannot be on with provider 'shm'" "$capstan" up --root other --rdma on --provider shm
[ -e /sys/class/infiniband ] ||
    says "this host has no RDMA device -> " "$capstan" up --root other --rdma on

says "the network changes" "$capstan" up --root root --rdma off --wait 120
! grep -q rdma "$CAPSTAN_CLUSTER" || fail "RDMA is still in the cluster file"
copies env
