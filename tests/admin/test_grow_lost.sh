# SPDX-License-Identifier: BSD-3-Clause
# A host of `capstan up --hosts' is lost, and another takes its place. It comes back with its
# old record of the hosts: the others refuse it, and it can be added again.
. "$top_srcdir/tests/cluster/hosts.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

root="$HOSTS_STATE/disk/root"
export CAPSTAN_TIMEOUT_MS=300000

# admin HOST STATUS WORDS ARG...
admin() {
    host=$1 status=$2 words=$3
    shift 3
    on "$host" "$status" "$words" "$capstan" "$@" --root "$root"
    cat "$work/said"
}

# whole HOST
whole() {
    rm -f "$work/got"
    on "$1" 0 "" "$capstan" get --root "$root" /data "$work/got"
    cmp "$work/data" "$work/got" || fail "bytes are lost"
}

state() {
    (cd "$HOSTS_STATE" && cat h[13].disk/root/hosts h[13].disk/root/s[13].pid)
}

hosts_up 4
head -c $((4 << 20)) /dev/urandom >"$work/data"
admin h1 0 "2 servers" up --hosts h1,h2 --targets 1 --copies 2 --agent "$hosts agent" --wait 100
admin h1 0 "" put "$work/data" /data

"$hosts" crash h2
admin h1 1 "capstan server add" server remove h2 --wait 100
admin h1 3 "up on 2 of 3 hosts" server add h3 --wait 100
admin h1 0 "host h2 has left" server remove h2 --wait 100
for host in h1 h3; do
    [ "$(du -skc "$HOSTS_STATE/$host.disk"/root/s*/*/objects | awk 'END { print $1 }')" -ge 4096 ] ||
        fail "$host lacks a copy"
done
whole h1

"$hosts" start h2
before=$(state)
for command in up "server add h4" down "down --purge"; do
    # shellcheck disable=SC2086
    admin h2 1 "delete $root here" $command --wait 100
    [ "$(state)" = "$before" ] || fail "$command on a host that has left changes the others"
done
whole h1

# Another agent makes no newer record.
admin h3 0 "already running" up --agent "env $hosts agent" --wait 100
admin h1 0 "already running" up --agent "$hosts agent" --wait 100

# h2 comes again, with its old record. A machine that has missed this is sent to one that has not.
rm -r "$HOSTS_STATE"/h2.disk/root/s2* || fail "the refused purge has deleted its own server"
cp -a "$HOSTS_STATE/h1.disk/root" "$HOSTS_STATE/h4.disk/root"
rm -r "$HOSTS_STATE"/h4.disk/root/s[0-9]*
admin h1 0 "up on 3 hosts" server add h2 --wait 100
admin h4 1 "give the command on h3" down --purge
whole h2
admin h3 0 "3 servers stopped" down --purge
[ -z "$(find "$HOSTS_STATE"/h[12].disk -mindepth 1)" ] || fail "a purge leaves something"
