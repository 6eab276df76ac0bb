#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# What mounts promise, on Debian's own kernel in an emulated machine: short runs of scripts of
# tests/mount and tests/posix.
# test_cache.sh is left out, because its counts of requests need a machine of usual speed.
# shellcheck disable=SC2317,SC2154 # cases are called by their names
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
. "$top_srcdir/tests/rdma/lib.sh"

run_case() {
    local area=mount
    [ -f "$top_srcdir/tests/$area/test_$1.sh" ] || area=posix
    sh "$top_srcdir/tests/$area/test_$1.sh"
}

inside() {
    guest_enter
    uname -sr
    rdma link delete "$GUEST_DEVICE" # TCP is quicker in emulation
    export PATH=$PATH:/bin CAPSTAN_TEST_SHORT=1 TEST_UP_SECONDS=$patience_s OMPI_MCA_DIR=$1
    export EMULATED=1 MODEL_ONLY=1 WAYS=default # for mappings
    run_cases true concurrent_reads silent_server name_races views locks mappings
    verdict
}

[ $# = 0 ] || { "$@"; exit; }
guest_prepare
(GUEST_CPUS=2 GUEST_SECONDS=3000 guest_run inside "$OMPI_MCA_DIR")
