#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Capstan over verbs;ofi_rxm, on soft RoCE in one emulated machine: kinds of memory,
# the deadline, a forked child, what a peer can reach, and RDMA that `capstan up' chooses by itself.
# shellcheck disable=SC2317,SC2154 # cases are called by their names
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
. "$top_srcdir/tests/rdma/lib.sh"

with_cluster() {
    [ -n "${SERVER:-}" ] || {
        says "network: RDMA at $GUEST_ADDRESS" \
            capstan up --wait $patience_s --stripe-size 256k &&
            SERVER=$(cat ~/.capstan/local/s1.pid) && export SERVER
    }
}

case_up() {
    copies_by rdma
}

case_memory() {
    buffers reused reused_unseen mapped read_only gap gather late forked
}

case_reach() {
    timeout $patience_s reach "$GUEST_ADDRESS"
}

case_pin_limit() {
    unprivileged 49152 buffers large
}

case_no_pinning() {
    says "This host uses TCP: locked memory is limited to 8 MiB" \
        unprivileged 8192 capstan status --timeout $patience_s &&
        copies_by tcp unprivileged 8192
}

inside() {
    guest_enter
    run_cases with_cluster up memory reach pin_limit no_pinning
    verdict
}

[ $# = 0 ] || { "$@"; exit; }
guest_prepare
(guest_run inside)
