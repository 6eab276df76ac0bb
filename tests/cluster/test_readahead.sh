# SPDX-License-Identifier: BSD-3-Clause
# Clients read ahead where records have one length and one distance, by the
# servers' counter of leases. All bytes are right, also when a server dies; and
# when a write has returned, every reader sees it, also where leases were out
# when it came.
. "$top_srcdir/tests/cluster/lib.sh"

program=$top_builddir/tests/cluster/readahead
seed=${CAPSTAN_SEED:-$$}
echo "CAPSTAN_SEED=$seed"
export CAPSTAN_NO_SHORTCUT=1 # as from another machine

# readahead MODE PATH LENGTH
readahead() {
    timeout 300 "$program" "$1" "$2" "$seed" "$3" 2>"$work/said" ||
        fail "$1 $2 $3: $(cat "$work/said")"
}

# Until more leases were given than N; at most 60 s.
wait_leases() {
    tries=0
    until [ "$(counter leases)" -gt "$1" ]; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] || fail "nothing is read ahead: $(cat "$work/said")"
        sleep 0.1
    done
}

test_it_reads_ahead() {
    readahead make /still 0
    leases=$(counter leases)
    CAPSTAN_READAHEAD=0 readahead read /still 0
    [ "$(counter leases)" = "$leases" ] || fail "read ahead though it is off"
    readahead read /still 0
    [ "$(counter leases)" -gt "$leases" ] || fail "nothing was read ahead"
}

# On a busy machine a race may end before a writer has met a lease.
test_who_has_written_is_seen() {
    leases=$(counter leases)
    awaited=$(counter leases_awaited)
    for i in 1 2 3 4 5 6 7 8 9 10; do
        seed=$((seed + 1))
        readahead race "/race$1.$i" "$1"
        [ "$(counter leases_awaited)" -lt $((awaited + 10)) ] || break
    done
    leases=$(($(counter leases) - leases))
    awaited=$(($(counter leases_awaited) - awaited))
    echo "records of $1 bytes: $leases leases, $awaited awaited, $i races"
    [ $leases -gt 0 ] && [ $awaited -ge 10 ] || fail "no writer had to wait"
}

test_a_server_dies() {
    "$program" stream /still "$seed" 0 2>"$work/said" &
    background=$!
    for server in s1 s2; do
        wait_leases "$(counter leases)"
        kill -9 "$(server_pid $server)"
        cluster_up >/dev/null
    done
    wait_leases "$(counter leases)"
    kill "$background" || fail "it is gone: $(cat "$work/said")"
    wait "$background" || fail "$(cat "$work/said")"
    background=
}

cluster_up --servers 2 --targets 2 --stripe-size 65536
test_it_reads_ahead
test_a_server_dies
test_who_has_written_is_seen 47008
test_who_has_written_is_seen 1000
echo "ok: readahead"
