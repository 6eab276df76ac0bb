# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154,SC2034
# Absent files for tests. To be sourced after tests/cluster/lib.sh and tests/loader/lib.sh.
#
#   tiers_up              a cluster with /warm, and /set and /cold imported; no mover runs
#   mover_up, hold_up     start the mover, or one that takes files and fetches none
#   hold_end              replace the second by the first
#   read_beside HOW TOP [WORD...]   /warm is read while threads wait for all of /cold

script=$top_srcdir/tests/loader/test_tiers.py
repository=$work/repository
mover='' holder=''

tiers_end() {
    for pid in $mover $holder; do kill -9 "$pid" 2>/dev/null; done
}

cap() {
    timeout 300 "$capstan" "$@" || fail "$*"
}

tiers_up() {
    find_python json || skip "$python_lacks"
    cluster_up --servers 2 --stripe-size 16384
    "$python" "$script" make "$repository" || fail "make"
    cap index --record-size 1000 "$repository/set" >/dev/null
    cap import --no-mover "$repository" / >/dev/null
    cap put "$repository/cold/00" /warm
    received=$(counter bytes_received)
}

mover_up() {
    "$capstan" mover "$repository" >>"$root/test-mover.log" 2>&1 &
    mover=$!
}

hold_up() {
    if [ -n "$mover" ]; then
        kill "$mover"
        wait "$mover"
        mover=
    fi
    cap tier release --force /cold >/dev/null
    rm -f "$work/held"
    "$python" "$script" hold "$repository" "$work/held" &
    holder=$!
    soon test -e "$work/held"
}

hold_end() {
    mover_up
    kill "$holder"
    wait "$holder"
    holder=
}

is_warm() {
    grep -q warm "$work/beside" || ! kill -0 "$background" 2>/dev/null
}

read_beside() {
    how=$1 top=$2
    shift 2
    hold_up
    : >"$work/beside"
    timeout 400 env "$@" "$python" "$script" beside "$how" "$top" "$work/held" \
        >"$work/beside" </dev/null &
    background=$!
    soon is_warm
    hold_end
    wait "$background" || fail "reads beside those of absent files: $how $top"
    background=
}
