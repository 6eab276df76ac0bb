# SPDX-License-Identifier: BSD-3-Clause
# A cluster with as many disks as slices loses a host, on test hosts. The host returns; then
# it is lost for good, and replaced as the messages say.
. "$top_srcdir/tests/cluster/hosts.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

root="$HOSTS_STATE/disk/root"
ask() {
    timeout 120 "$hosts" run h6 "$capstan" "$@"
}
show_logs() {
    tail -n 12 "$HOSTS_STATE"/h*.disk/root/s*.log
}

# states_are STATE...: of the slice targets, in order
states_are() {
    holds "[t['state'] for t in it['slice_targets']] == '$*'.split()" ask ec status
}
is_whole() {
    holds "it['coded_files'] == 1 and it['queued_files'] + it['degraded_files'] == 0" ask ec status
}
is_intact() {
    ask get /data - | cmp - "$work/data" || fail "wrong bytes"
}
lose_h4() {
    "$hosts" crash h4
    is_intact
    at_last states_are up up up lost
}

hosts_up 6
on h6 0 "" "$capstan" up --root "$root" --agent "$hosts agent" --hosts h1,h2,h3,h4 \
    --servers-each 1 --targets 1 --copies 2
export CAPSTAN_CLUSTER="$root/cluster.yaml"
head -c 3000000 /dev/urandom >"$work/data"
on h6 0 "" "$capstan" put "$work/data" /data
on h6 0 "names have two copies" "$capstan" ec enable
on h6 0 "1 file (2.9 MiB) coded" "$capstan" ec encode /data
on h6 0 "" "$capstan" upkeep --repair-after 2s

lose_h4
on h6 1 "coded files that lack one or two slices: 1" "$capstan" status
on h6 1 "would lack more than two slices" "$capstan" safe-to-stop s1 s2
"$hosts" start h4
on h6 0 "" "$capstan" up --root "$root"
at_last states_are up up up up
at_last is_whole

lose_h4
on h6 1 "Add a server and run \`capstan ec enable\`" "$capstan" server remove h4
on h6 3 "" "$capstan" server add h5
on h6 0 "s4: the server does not answer" "$capstan" ec enable
on h6 0 "server s4 is removed" "$capstan" server remove h4
states_are up up up up || fail "slice targets: $(cat "$work/said")"
at_last is_whole
on h6 0 "0 problems" "$capstan" fsck
is_intact
