# SPDX-License-Identifier: BSD-3-Clause
# Commands that free copies, beside a server that is away and beside an older release. Each
# ends, or names the cause for which it waits; the remedy that it names helps.
. "$top_srcdir/tests/released/mixed.sh"
old_server=$previous/build/src/server/capstan-server
previous_build "$top_srcdir" "$RELEASE_BEFORE_0_5" || { echo "FAIL: $previous_lacks"; exit 1; }
old_reader=$previous/build/src/tools/capstan
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

ask() {
    timeout 120 "$capstan" "$@"
}
is_well() {
    ask status >"$work/said" 2>&1
}

mkdir "$work/archive"
head -c 5000000 /dev/urandom >"$work/data"
# With authentication, a server of the previous release could not even tell its release.
cluster_up --servers 4 --targets 1 --copies 2 --auth none
for name in open sealed archived forced; do
    gives 0 "" put "$work/data" /$name
done

# A server of the previous release gets no copy, and the map keeps no trace of the try.
export CAPSTAN_SERVER="$old_server"
gives 0 "" server add s5
unset CAPSTAN_SERVER
gives 1 "server s5 runs release $OLD_RELEASE" target replace 1 --copy 0 --server s5
gives 1 "server s5 runs release $OLD_RELEASE" target add-copy 1 --server s5
at_last is_well

# Repair tries that server, which is the emptiest, and then takes another.
gives 0 "" upkeep --repair-after 2s
stop_server s3
is_repaired() {
    [ "$(cat "$root"/*.log | grep -c "server s3 deletes")" = 2 ]
}
at_last is_repaired
grep -q "server s5 runs release" "$root"/*.log || fail "repair has not tried s5"
gives 0 "" upkeep --repair-after 30m
stop_server s5
cluster_up
gives 0 "" target add-copy 1 --server s5

gives 0 "" ec enable --data-slices 2
gives 0 "" seal /sealed
gives 0 "" tier archive --to "$work/archive" /archived /forced
at_last is_well
stop_server s2

# Nothing gives up the copies on s2.
gives 1 "on server s2 is away" ec encode --timeout 15 /open
gives 0 "writable" tier status /open
gives 1 "on server s2 is away" tier release --timeout 15 /archived
gives 0 "present" tier status /archived
gives 0 "" tier release --force /forced
"$capstan" ec encode /sealed >"$work/encode" 2>&1 &
background=$!
at_last grep -q "waits: .* on server s2 is away" "$work/encode"

# The order has outlasted that. An old client reads the file before the command looks again.
kill -STOP "$background"
trap 'kill -CONT $background 2>/dev/null; end' EXIT
cluster_up
at_last holds "it['coded']['files'] == 1" ask ec status /sealed
"$old_reader" get /sealed - | cmp - "$work/data" || fail "the old client does not read"
kill -CONT "$background"
at_last has_ended "$background"
wait "$background" && grep -q "^1 file .* decoded for a client of an older" "$work/encode" ||
    fail "encode: $(cat "$work/encode")"
background=

at_last is_well
gives 0 "1 file (4.8 MiB) coded" ec encode /open
gives 0 "" tier release /archived
ask get /open - | cmp - "$work/data" || fail "wrong bytes"
