#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The check of skips in CI, with made-up tests under automake's driver: what the host lacks is
# accepted, a missing package is not, and parts that were left out are found.
set -eu
. "$top_srcdir/tests/lib/common.sh"

lib=$(cd "${top_srcdir:?}/tests/lib" && pwd)
driver=$top_srcdir/src/build/aux/test-driver
# shellcheck source=tests/lib/skips.sh
. "$lib/skips.sh"
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

# run_test NAME STATUS LINE...: a test that prints these lines and ends so.
run_test() {
    name=$1 status=$2
    shift 2
    rm -f "$dir/skips" "$dir/left-out"
    # shellcheck disable=SC2016
    CAPSTAN_TEST_LOGS=$dir sh "$lib/timed.sh" sh "$driver" --test-name "$name" \
        --log-file "$dir/test.log" --trs-file "$dir/test.trs" -- \
        sh -c 'printf "%s\n" "$@"; exit "$0"' "$status" "$@" >/dev/null
}

# is_accepted NAME LINE...: is this skip on the list?
is_accepted() {
    test=$1
    shift
    run_test "$test" 77 "$@"
    read -r test reason <"$dir/skips" || fail "the skip of $test is not recorded"
    skip_is_listed "$lib/skips.txt" "$test" "$reason"
}

accepted() {
    is_accepted "$@" || fail "not accepted: $*"
}

refused() {
    ! is_accepted "$@" || fail "accepted: $*"
}

accepted tests/server/test_metrics.sh "SKIPPED: no promtool (Debian: prometheus); all else is good"
accepted tests/admin/test_ssh.sh "skipped: no sshd on this machine" "2 servers stopped"
accepted tests/cluster/test_no_uring.sh "2 servers started" "seccomp: Invalid argument" ""
accepted tests/dataset/test_pack.sh "left out: unreadable files, for root reads them all"

refused tests/posix/test_mount.sh "skipped: no /dev/fuse on this machine"
refused tests/dataset/test_pack.sh "left out: a mount, without /dev/fuse"
refused tests/auth/test_users.sh "skipped: to run programs as several users needs root"
refused tests/rdma/test_verbs.sh "guest: cannot download them"
refused tests/python/test_torchrun.sh "skipped: micromamba is not on PATH, to take: python"
refused tests/released/test_clients.sh \
    "skipped: release 0.9.0 is built from git's history, which this tree lacks"
refused tests/admin/test_map.sh "skipped: no etcd (Debian: apt install etcd-server)"
refused tests/admin/test_map.sh "skipped: no promtool here"
refused tests/admin/test_ssh.sh "skipped: no sshd" "skipped: the rest: no munged"
refused tests/posix/test_mpi.sh "SKIPPED: built without PnetCDF"
refused tests/posix/test_tools.sh "skipped: no rsync on this machine"
refused tests/rdma/test_verbs.sh "guest: package qemu-system-x86 is not installed"
refused tests/net/test_shm "skipped: fabric provider shm is not available"
refused tests/posix/test_mount.sh ""
refused cppcheck "cppcheck is not installed"

run_test tests/x 0 "left out: a mount" "packed 2 samples; left out: nothing" "left out: a mount" \
    "left out of a short run: seeds" "  Test: test_y ...left out: root ... passed"
[ ! -e "$dir/skips" ] || fail "a test that has passed is recorded as skipped"
printf 'tests/x %s\n' "a mount" root | diff - "$dir/left-out" || fail "parts that were left out"

# judged RESULT STATUS SEED LINE...: the test of a known fault ends so, and gets this result.
read -r faulty seed fault <<END
$(grep -E '^tests/[^ ]+ +[0-9]' "$lib/known_faults.txt")
END
judged() {
    result=$1 status=$2
    export CAPSTAN_SEED="$3"
    shift 3
    run_test "$faulty" "$status" "$@"
    grep -qx ":test-result: $result" "$dir/test.trs" || fail "not $result: $status, $*"
}

if [ -n "$faulty" ]; then
    judged XFAIL 1 1 "FAIL: $fault"
    judged FAIL 1 "$seed" "FAIL: $fault" "FAIL: another fault"
    judged XPASS 0 "$seed" ok
    judged PASS 0 1 ok
fi
echo "ok"
