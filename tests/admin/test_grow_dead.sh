# SPDX-License-Identifier: BSD-3-Clause
# `capstan server add' with one copy, while a host is dead. It is refused as long as that host
# could not learn of the change, and while etcd's host is the dead one.
. "$top_srcdir/tests/cluster/hosts.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

root="$HOSTS_STATE/disk/root"
export CAPSTAN_TIMEOUT_MS=300000

# admin STATUS WORDS ARG...
admin() {
    status=$1 words=$2
    shift 2
    on h5 "$status" "$words" "$capstan" "$@" --root "$root"
    cat "$work/said"
}

hosts_up 5
head -c $((4 << 20)) /dev/urandom >"$work/data"
admin 0 "2 servers" up --hosts h1,h2 --targets 2 --agent "$hosts agent" --wait 100
admin 0 "" put "$work/data" /data

# With this --wait only a refusal at once ends before `on' does.
"$hosts" crash h2
for _ in 1 2; do
    admin 1 "h2: servers cannot change without it: it must learn" server add h3 --wait 3000
done
"$hosts" start h2
admin 0 "3 servers, 4 targets, up on 3 hosts" server add h3 --wait 100

"$hosts" crash h1
admin 1 "h1: servers cannot change without it: it has a member of etcd" server add h4 --wait 3000
"$hosts" start h1

"$hosts" crash h2
admin 3 "4 servers, 4 targets, up on 3 of 4 hosts" server add h4 --wait 100
grep -F "h2: is missing, and its targets have no other copy" "$work/said" || fail "h2 is not named"
admin 1 "h2: not reached" up --wait 100
"$hosts" start h2
admin 0 "up on 4 hosts" up --wait 100
admin 0 "2 moves" balance

on h2 0 "" "$capstan" get --root "$root" /data "$work/got"
cmp "$work/data" "$work/got" || fail "bytes are lost"
admin 0 "4 servers stopped" down --purge
