# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh
# What all test scripts share. To be sourced by sh.
#
#   fail TEXT...          end as failed. It calls show_logs, if the script defines that
#   skip REASON...        end as skipped
#   need PROGRAM...       skip unless all are on PATH
#   unshared OPTION...    run the script again in these namespaces of unshare(1), as their
#                         root; skip where they cannot be made
#   own_mounts            the same with a mount namespace, but only for the real root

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

unshared() {
    [ "${IS_UNSHARED-}" != $$ ] || return 0
    [ "$(id -u)" = 0 ] || set -- --map-root-user "$@"
    unshare "$@" true || skip "no namespaces here: unshare $*"
    IS_UNSHARED=$$ exec unshare "$@" sh "$0"
}

own_mounts() {
    [ "$(id -u)" = 0 ] || skip "a mount namespace needs root"
    unshared --mount
}
