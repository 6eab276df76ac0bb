# SPDX-License-Identifier: BSD-3-Clause
# `capstan down --purge' on a host that was removed deletes nothing of the cluster: not if
# another host has missed the removal too, nor if the host has kept its member of etcd.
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

stores() {
    find "$HOSTS_STATE"/h*.disk -name objects -o -name member -o -name hosts | sort
}

# refused HOST WORDS
refused() {
    before=$(stores)
    admin "$1" 1 "$2" down --purge
    [ "$(stores)" = "$before" ] || fail "a purge on $1 deletes data"
}

hosts_up 6
head -c $((4 << 20)) /dev/urandom >"$work/data"
admin h1 0 "6 servers" up --hosts h1,h2,h3,h4,h5,h6 --targets 1 --copies 2 \
    --agent "$hosts agent" --wait 100
admin h1 0 "" put "$work/data" /data

# h4 and h6 have no target in common. Both miss that h4 leaves.
"$hosts" crash h4
"$hosts" crash h6
admin h1 3 "host h4 has left" server remove h4 --wait 100
"$hosts" start h4
"$hosts" start h6
refused h4 "delete $root here"
# h4 reaches only h6, which knows no better.
on h4 0 "" sed -i "s|^agent .*|agent sh -c 'case \$0 in h[46]) exec $hosts agent \$0 sh; esac'|" \
    "$root/hosts"
refused h4 "nothing is deleted"
admin h1 0 "up on 5 hosts" up --wait 100

# h2 keeps its member of etcd. It does not know at first, and then it does.
"$hosts" crash h2
admin h1 3 "host h2 has no server, but a member of etcd" server remove h2 --wait 100
"$hosts" start h2
refused h2 "refuses"
admin h1 0 "on 5 hosts" up --wait 100
refused h2 "give the command on h1"

# A host removes itself, and keeps the record.
admin h5 0 "host h5 has left" server remove h5 --wait 100
refused h5 "give the command on h1"
admin h5 0 "on 4 hosts" up --wait 100

on h1 0 "" "$capstan" get --root "$root" /data "$work/got"
cmp "$work/data" "$work/got" || fail "bytes are lost"

# The remedy. Two of etcd's three hosts suffice, and the third is purged later.
"$hosts" crash h3
admin h1 1 "not all hosts are down" down --purge
[ -z "$(find "$HOSTS_STATE"/h[26].disk -mindepth 1)" ] || fail "a purge leaves something"
"$hosts" start h3
admin h1 0 "0 servers stopped" down --purge
[ -z "$(find "$HOSTS_STATE"/h[1236].disk -mindepth 1)" ] || fail "a purge leaves something"
