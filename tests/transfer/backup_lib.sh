# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# What the tests of `capstan backup` share, besides sync_lib.sh. To be sourced after
# tests/posix/lib.sh.
#
#   counts STATUS 'KEY=VALUE...' ARG...   backup --json ends so; sets $run
#   inside COMMAND...         run it with the cluster at /capstan
#   equals PATH FILE          a file of the cluster has these bytes
#   lists REPOSITORY STATES   those of its runs, in their order
#   held PATTERN ARG...       start a backup command, and wait until it sends such a request
#   ends STATUS               let it go on
#   new_cluster ARG...        destroy the cluster, and start another
#   backup_model REPOSITORY   see backup_model.py
. "$top_srcdir/tests/transfer/sync_lib.sh"

counts() {
    status=$1 wanted=$2 rc=0
    shift 2
    timeout 300 "$capstan" backup --json "$@" >"$work/json" 2>"$work/said" || rc=$?
    [ "$rc" = "$status" ] || fail "backup $* ended with $rc: $(cat "$work/said")"
    for pair in $wanted; do
        grep -Eq "^  \"${pair%=*}\": ${pair#*=},?\$" "$work/json" ||
            fail "backup $*: not $pair: $(cat "$work/json")"
    done
    # shellcheck disable=SC2034
    run=$(sed -n 's/^  "run": "\(.*\)",/\1/p' "$work/json")
}

inside() {
    preloaded "$@" || fail "$*"
}

lists() {
    [ "$(cap backup --list "$1" | cut -d ' ' -f 3 | tr -d : | xargs)" = "$2" ] ||
        fail "$1 has not '$2': $(cap backup --list "$1")"
}

held() {
    faults "$1 hold"
    shift
    "$capstan" backup --json "$@" >held.json 2>held.said &
    watcher=$!
    soon test -e "$s3/held"
}

ends() {
    rm "$s3/held"
    rc=0
    wait "$watcher" || rc=$?
    watcher=
    cp held.said said
    [ $rc = "$1" ] || fail "the held command ended with $rc: $(cat said)"
}

new_cluster() {
    cap down --root "$root" --purge
    unset CAPSTAN_CLUSTER
    cluster_up "$@"
}

backup_model() {
    # The model limits each of its 30 backups.
    CAPSTAN_TEST_TIMEOUT=1800 \
        inside python3 -B "$top_srcdir/tests/transfer/backup_model.py" load "$capstan" "$1" "$work"
    new_cluster --servers 3 --targets 1
    python3 -B "$top_srcdir/tests/transfer/backup_model.py" check "$capstan" "$1" "$work" ||
        fail "the model"
}

equals() {
    cap get "$1" - | cmp - "$2" || fail "$1 is not $2"
}
