# SPDX-License-Identifier: BSD-3-Clause
# Hosts with two cards each, over TCP and libfabric: which card carries a program's bytes, as
# the kernel counts them, also when cards are down or lie in one network.
. "$top_srcdir/tests/cluster/hosts.sh"

hosts_up 3
"$hosts" cards 2
root=$work/cards
export CAPSTAN_CLUSTER="$root/cluster.yaml"
head -c 4000000 /dev/urandom >"$work/data"
head -c 40000000 /dev/urandom >"$work/long"

up() {
    on h1 0 "cards of h1: 10.213.8.1,10.213.9.1" "$capstan" up --root "$root" \
        --agent "$hosts agent" --hosts h1,h2 --stripe-size 256k "$@"
}

# sent HOST N: bytes so far, by its ethN
sent() {
    "$hosts" run "$1" cat /proc/net/dev | awk -v name="eth$2:" '$1 == name { print $10 }'
}

# takes N VARIABLE...: a program on h3 writes by its ethN, and reads the same bytes back
takes() {
    card=$1 before=$(sent h3 "$1")
    shift
    rm -f "$work/back"
    on h3 0 "" env "$@" "$capstan" put "$work/data" /
    [ $(($(sent h3 "$card") - before)) -ge 4000000 ] || fail "$*: not by eth$card"
    on h3 0 "" env "$@" "$capstan" get /data "$work/back"
    cmp "$work/data" "$work/back" || fail "$*: other bytes"
}

is_up() {
    "$hosts" run "$1" ip link show "eth$2" | grep -q 'state UP'
}

plug() {
    "$hosts" link "$1" up "$2"
    soon is_up "$1" "$2" || fail "eth$2 of $1 stays down"
}

choices() {
    takes 0 LOCAL_RANK=0
    takes 1 LOCAL_RANK=1
    takes 1 LOCAL_RANK=0 CAPSTAN_CARDS=eth1
    on h3 0 "card eth1, 10.213.9.3: this process takes it" env LOCAL_RANK=1 "$capstan" check
    on h3 1 "none of 'eht1' is up" env CAPSTAN_CARDS=eht1 "$capstan" check
    for n in 0 1; do
        "$hosts" link h3 down $n
        takes $((1 - n)) LOCAL_RANK=$n
        [ $n = 0 ] || on h3 1 "card eth1 is down" "$capstan" check
        plug h3 $n
    done
    # A file without the cards leads to the first.
    sed "/^    cards:/d; /^      - '10[.]/d" "$CAPSTAN_CLUSTER" >"$work/old.yaml"
    takes 0 LOCAL_RANK=1 CAPSTAN_CLUSTER="$work/old.yaml"
}

# cut_under_put HOST: its eth1 goes down while a program on h3 writes by that network
cut_under_put() {
    {
        cat "$work/long"
        "$hosts" link "$1" down 1
        cat "$work/data"
    } | LOCAL_RANK=1 timeout 300 "$hosts" run h3 "$capstan" put - /long || fail "no other card"
    rm -f "$work/whole"
    on h3 0 "" env LOCAL_RANK=1 "$capstan" get /long "$work/whole"
    cat "$work/long" "$work/data" | cmp - "$work/whole" || fail "other bytes"
    plug "$1" 1
}

echo "libfabric"
up --targets 1 --provider 'tcp;ofi_rxm'
choices
cut_under_put h2
on h1 0 "" "$capstan" down --root "$root" --purge

echo "targets spread the writes to their copies"
need etcd
up --targets 2 --copies 2 --provider 'tcp;ofi_rxm'
copied=$(sent h1 1)
on h3 0 "" env LOCAL_RANK=0 "$capstan" put "$work/data" /
[ $(($(sent h1 1) - copied)) -ge 500000 ] || fail "no target calls by eth1"

echo "a takeover reaches etcd, which is on h1, by the second card"
soon "$hosts" run h3 "$capstan" status
"$hosts" link h2 down 0
# shellcheck disable=SC2016
on h1 0 "" sh -c 'kill -9 "$(cat "$1/s1.pid")"' - "$root"
soon "$hosts" run h3 env LOCAL_RANK=1 "$capstan" get /data "$work/taken"
cmp "$work/data" "$work/taken" || fail "other bytes"
plug h2 0
on h1 0 "" "$capstan" down --root "$root" --purge

# narrow MTU: of the switch's port for eth1 of h2
narrow() { ip -n "${HOSTS_STATE##*/}-switch" link set h2-1 mtu "$1"; }

# frames N: packets leave eth1 in so many frames at most; the switch measures only single ones
frames() { for name in h1 h2 h3; do on $name 0 "" ip link set eth1 gso_max_segs "$1"; done; }

echo "up leaves out a network that loses large frames, or that was not given"
frames 1
narrow 1400
on h1 0 "card 10.213.9.2 loses large frames" "$capstan" up --root "$root" --agent "$hosts agent" \
    --hosts h1,h2 --targets 1
takes 0 LOCAL_RANK=1
on h1 0 "" "$capstan" down --root "$root" --purge
narrow 1500
cat >"$work/by_address" <<END
name=h\${1##*.}
shift
exec "$hosts" agent "\$name" "\$@"
END
on h1 0 "" "$capstan" up --root "$root" --agent "sh $work/by_address" --hosts 10.213.8.1,10.213.8.2 --targets 1
takes 0 LOCAL_RANK=1
on h1 0 "" "$capstan" down --root "$root" --purge

echo "TCP"
up --targets 1
choices

echo "a server's card loses large frames"
narrow 1400
on h3 0 "" env LOCAL_RANK=1 "$capstan" put "$work/data" /
on h3 1 "server s2: card 10.213.9.2 loses large frames" "$capstan" check
narrow 1500

lose_packets() {
    "$hosts" run h3 nft 'add table ip loss; add chain ip loss in { type filter hook input priority 0; };
        add chain ip loss lost; add rule ip loss lost ip length > 200 counter; add rule ip loss lost drop;
        add rule ip loss in ip saddr 10.213.9.2 numgen inc mod 30 == 29 jump lost'
}

echo "it loses packets"
if lose_packets; then
    soon_says "server s2: card 10.213.9.2 loses packets" "$hosts" run h3 "$capstan" status
    on h3 0 "" nft delete table ip loss
else
    echo "left out: no nftables"
fi
frames 65535

echo "a server's card is down"
"$hosts" link h2 down 1
soon_says "server s2: card 10.213.9.2 is not reached" "$hosts" run h3 env LOCAL_RANK=0 "$capstan" status --json
grep -q '"cards_down": *2' "$work/said" || fail "no counter names the card: $(cat "$work/said")"
on h3 0 "" env LOCAL_RANK=1 "$capstan" get /data "$work/around"
cmp "$work/data" "$work/around" || fail "other bytes"
plug h2 1

echo "a card goes down under a program"
cut_under_put h3

echo "the cards outlast a restart"
on h1 0 "" "$capstan" down --root "$root"
sed -i 's/^    node: .*/&\n    metrics: 9470/' "$CAPSTAN_CLUSTER"
up --targets 1
takes 1 LOCAL_RANK=1

# resent_by_kernel HOST
resent_by_kernel() {
    "$hosts" run "$1" awk '$1 == "Tcp:" && n++ { print $at }
        $1 == "Tcp:" { for (i = 1; i <= NF; i++) if ($i == "RetransSegs") at = i }' /proc/net/snmp
}

# metrics FILE: h2's, of its cards
metrics() {
    on h2 0 "" python3 -c 'import http.client
server = http.client.HTTPConnection("127.0.0.1", 9470)
server.request("GET", "/metrics")
print(server.getresponse().read().decode())'
    grep '^capstan_card_' "$work/said" | tee "$1"
}

# A busy machine also resends packets that were only late, so the counts are held against the
# firewall's and the kernel's: the lossy card has each dropped packet, and no card has it again.
echo "metrics name a card that loses packets"
frames 1
if lose_packets; then
    in_all=$(resent_by_kernel h2)
    metrics "$work/first"
    takes 0 LOCAL_RANK=0
    takes 1 LOCAL_RANK=1
    dropped=$("$hosts" run h3 nft list chain ip loss lost | sed -n 's/.*packets \([0-9]*\) .*/\1/p')
    on h3 0 "" nft delete table ip loss
    metrics "$work/last"
    in_all=$(($(resent_by_kernel h2) - in_all))
    echo "$dropped packets with data were dropped, and the kernel has resent $in_all"
    awk -F '[" ]' -v dropped="$dropped" -v in_all="$in_all" '{ n = FILENAME ~ /first$/ ? -$NF : $NF }
        /^capstan_card_packets/ { sent[$4] += n } /^capstan_card_resent/ { again[$4] += n }
        END { bad = "10.213.9.2"; good = "10.213.8.2"
              exit !(sent[good] > 1000 && again[bad] > sent[bad] / 200 && dropped > 20 &&
                     again[bad] >= dropped && again[bad] + again[good] <= in_all) }' \
        "$work/first" "$work/last" || fail "the metrics do not tell the cards apart"
fi
frames 65535

echo "two cards in one network need rules by source"
ip -n "${HOSTS_STATE##*/}-switch" link set h3-1 master br0
on h3 0 "" sh -ec 'ip address flush eth1; ip address add 10.213.8.33/24 dev eth1'
takes 0 LOCAL_RANK=1
if "$hosts" run h3 ip rule add from 10.213.8.33 table 7; then
    on h3 0 "" sh -ec 'ip route add 10.213.8.0/24 dev eth1 table 7
        echo 2 >/proc/sys/net/ipv4/conf/all/rp_filter'
    takes 1 LOCAL_RANK=1
else
    echo "left out: this kernel has no routing rules"
fi
