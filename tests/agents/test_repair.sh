# SPDX-License-Identifier: BSD-3-Clause
# Lost copies come back by themselves, on test hosts. The host of the keeper is lost, and
# returns. Without CAPSTAN_TEST_SHORT also: nothing happens while upkeep is paused, to a
# keeper that is cut off, while two hosts are away, to a last copy, or without room.
. "$top_srcdir/tests/cluster/hosts.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

root="$HOSTS_STATE/disk/root"
count=5
[ -z "${CAPSTAN_TEST_SHORT:-}" ] || count=3
at_h6=yes
ask() {
    timeout 120 ${at_h6:+"$hosts" run h6} "$capstan" "$@"
}
show_logs() {
    tail -n 20 "$HOSTS_STATE"/h*.disk/root/s*.log
}

server() {
    cat "$HOSTS_STATE/h$1.disk/root/s$1.pid"
}
# etcd may be electing.
read_map() {
    ask target map >"$work/now" 2>"$work/said" </dev/null
}
# copies_on N: how many the map gives to server N
copies_on() {
    at_last read_map
    awk -v name="s$1" '
        $2 == "name:" { gsub(/[^a-z0-9]/, "", $3); is_it = $3 == name; is_there += is_it }
        is_it && $2 == "id:" { n++ }
        END { print (is_there ? n + 0 : "no such server") }' "$work/now"
}
has_none() {
    [ "$(copies_on "$1")" = 0 ]
}
is_full() {
    says "redundancy: full" ask status
}
is_intact() {
    ask get /data - | cmp - "$work/data" || fail "wrong bytes"
}
# keeper_host: the number of the server that serves the first target
keeper_host() {
    ask target show 1 | sed -n 's/^  s\([0-9]\)  *serves.*/\1/p'
}
keeper_is_in_place() {
    at=$(keeper_host) && [ -n "$at" ] && one_keeper "$(server "$at")"
}
boot() {
    for n in "$@"; do
        "$hosts" start "h$n"
    done
    on h6 0 "" "$capstan" up --root "$root"
}

hosts_up 6
on h6 0 "" "$capstan" up --root "$root" --agent "$hosts agent" \
    --hosts "$(seq -s , -f h%g $count)" --servers-each 1 --targets 1 --copies 2
export CAPSTAN_CLUSTER="$root/cluster.yaml"
head -c 3000000 /dev/urandom >"$work/data"
on h6 0 "" "$capstan" put "$work/data" /data
at_last is_full
on h6 0 "lost copies: made anew after 30m" "$capstan" status
on h6 0 "" "$capstan" upkeep --repair-after 2s --scrub-every 1s
on h6 0 "1.0 GiB" "$capstan" quota set 51001 --bytes 1G
at_last keeper_is_in_place

# The keeper's host is lost. Another keeper makes its copies anew, and limits are kept.
lost=$(keeper_host)
[ "$(copies_on "$lost")" = 2 ] || fail "the map: $(cat "$work/now")"
"$hosts" crash "h$lost"
at_last has_none "$lost"
at_last is_full
at_last keeper_is_in_place
holds "it['users'][0]['bytes_limit'] == 1 << 30" ask quota show 51001 || fail "no limit"
head -c 3000000 /dev/urandom >"$work/data"
on h6 0 "" "$capstan" put "$work/data" /data

# It returns with old data, which nobody reads, and deletes them.
boot "$lost"
at_last is_full
has_none "$lost" || fail "the host has copies again"
has_deleted() {
    [ -z "$(find "$HOSTS_STATE/h$lost.disk/root/s$lost" -name names 2>/dev/null)" ]
}
at_last has_deleted
is_intact
at_last keeper_is_in_place
at_last says "0 blocks mended, 0 damaged" ask status
if [ -n "${CAPSTAN_TEST_SHORT:-}" ]; then
    on h6 0 "" "$capstan" down --root "$root"
    no_keeper || fail "the keeper outlives the servers"
    echo "left out of a short run: the cases in which nothing is repaired"
    exit 0
fi

# It takes copies again, and they are right.
on h6 0 "" "$capstan" target replace 1 --copy "s$(keeper_host)" --server "s$lost"
at_last is_full
is_intact
on h6 0 " 0 damaged blocks" "$capstan" scrub
at_last read_map
mv "$work/now" "$work/map"
is_unchanged() {
    at_last read_map
    cmp "$work/now" "$work/map" || fail "$1: the map has changed"
}

# Paused.
on h6 0 "PAUSED" "$capstan" upkeep pause
sleep 3
"$hosts" crash h4
at_last says "redundancy: degraded" ask status
sleep 10
says "capstan upkeep resume" ask status || fail "status: $(cat "$work/said")"
is_unchanged "paused"

# Two hosts are away; neither has etcd. Their target has no copy left, and keeps its places.
"$hosts" crash h5
on h6 0 "" "$capstan" upkeep resume
at_last says "WAIT: too many hosts are away" ask status
is_unchanged "two hosts away"

# The remedy: one is started, and the other's copies come back.
"$hosts" start h5
"$hosts" run h6 "$capstan" up --root "$root" >"$work/said" 2>&1 || :
at_last has_none 4
at_last is_full
is_intact
boot 4

# The keeper's host is cut off. It changes nothing, though it reaches nobody.
at_last keeper_is_in_place
cut=$(keeper_host)
for n in $(seq $count); do
    echo "$n $(copies_on "$n")"
done >"$work/before"
"$hosts" link "h$cut" down
at_last has_none "$cut"
at_last is_full
"$hosts" link "h$cut" up
at_last keeper_is_in_place
while read -r n before; do
    [ "$n" = "$cut" ] || [ "$(copies_on "$n")" -ge "$before" ] ||
        fail "server $n has lost copies"
done <"$work/before"
at_last is_full
on h6 0 "" "$capstan" balance
! has_none "$cut" || fail "balance gives the host that has returned nothing"
is_intact
on h6 0 "" "$capstan" down --root "$root" --purge
no_keeper || fail "the keeper outlives the servers"

# On one machine servers count as hosts. The other remedy for two that are away:
root=$work/four
unset CAPSTAN_CLUSTER
at_h6=
cluster_up --servers 4 --targets 1 --copies 2
at_last is_full
kill -9 "$(server_pid s2)" "$(server_pid s4)"
ask upkeep --repair-after 2s >/dev/null || fail "upkeep"
at_last says "start them, or capstan target drain SERVER" ask status
ask target drain s2 || fail "drain"
at_last has_none 4
at_last is_full
ask down --root "$root" || fail "down"

# Two servers: there is no room until a third one comes.
root=$work/two
cluster_up --servers 2 --targets 1 --copies 2
at_last is_full
ask upkeep --repair-after 2s >/dev/null || fail "upkeep"
kill -9 "$(server_pid s2)"
at_last says "WAIT: no other server has room; capstan server add" ask status
[ "$(copies_on 2)" = 2 ] || fail "copies are gone, and there are no new ones"
ask server add s3 || fail "server add"
at_last says "lost copies: made anew after 2s" ask status
at_last is_full
