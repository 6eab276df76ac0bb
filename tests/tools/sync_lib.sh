# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# What the tests of `capstan sync` share. To be sourced after tests/cluster/lib.sh.
#
#   cap ARG...                    capstan succeeds
#   refuses STATUS WORDS ARG...   capstan ends so, and says this
#   syncs COUNTS ARG...           sync succeeds with "COPIED UNCHANGED DELETED"
#   soon WHAT COMMAND...          wait until it succeeds
#   same DIR DIR                  names, bytes and files' times are equal

sync_end() {
    set +e
    end
}
trap sync_end EXIT

cap() {
    timeout 300 "$capstan" "$@" || fail "$*"
}

refuses() {
    wanted=$1 words=$2 rc=0
    shift 2
    timeout 300 "$capstan" "$@" >"$work/said" 2>&1 || rc=$?
    [ "$rc" = "$wanted" ] || fail "$* ended with $rc, not $wanted: $(cat "$work/said")"
    said "$words"
}

said() {
    grep -qF -- "$1" "$work/said" || fail "'$1' was not said: $(cat "$work/said")"
}

syncs() {
    wanted=$1
    shift
    cap sync --json "$@" >"$work/json"
    counts=$(awk -F '[":, ]+' '$2 ~ /^(copied|unchanged|deleted)$/ {
        printf "%s%s", space, $3; space = " " }' "$work/json")
    [ "$counts" = "$wanted" ] || fail "sync $*: '$counts', not '$wanted'"
}

soon() {
    what=$1 tries=0
    shift
    until "$@"; do
        tries=$((tries + 1))
        [ $tries -lt 2000 ] || fail "in vain: $what"
        sleep 0.1
    done
}

picture() {
    (cd "$1" && find . -type f -printf '%p %s %T@\n' -o -printf '%p %y %l\n' | sort)
}

same() {
    diff -r --no-dereference "$1" "$2" || fail "$2 differs from $1"
    picture "$1" >"$work/picture"
    picture "$2" | diff "$work/picture" - || fail "$2 has other times than $1"
}
