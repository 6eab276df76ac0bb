# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh
# What all test scripts share. To be sourced by sh.
#
#   fail TEXT...          end as failed. It calls show_logs, if the script defines that
#   skip REASON...        end as skipped
#   need PROGRAM...       skip unless all are on PATH
#   need_isolation        skip unless the test has namespaces of its own (driver.sh), in which
#                         a launcher that listens everywhere reaches only loopback
#   own_mounts            the same, and skip unless the user is the real root
#   as_namespace_root     the same; for an ordinary user, run the script again as the root of
#                         a further user namespace, which can mount and set up networks

fail() {
    echo "FAIL: $*" >&2
    ! command -v show_logs >/dev/null || show_logs >&2 || :
    exit 1
}

skip() {
    echo "skipped: $*"
    exit 77
}

need() {
    for need_program; do
        command -v "$need_program" >/dev/null || skip "no $need_program on this machine"
    done
}

need_isolation() {
    [ -n "${CAPSTAN_TEST_OUTSIDE-}" ] || skip "this machine allows no namespaces"
}

own_mounts() {
    [ "$(id -u)" = 0 ] || skip "these mounts need root"
    need_isolation
}

as_namespace_root() {
    need_isolation
    [ "$(id -u)" = 0 ] || exec unshare --map-root-user --mount --net --uts sh "$0"
    PATH=$PATH:/usr/sbin:/sbin ip link set lo up
}
