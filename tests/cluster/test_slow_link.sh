# SPDX-License-Identifier: BSD-3-Clause
# A server sends at 1 Mbit/s. A read that takes several times its timeout gets all bytes, with
# copies and without, and status names the server. One whose server falls silent still ends.
. "$top_srcdir/tests/cluster/hosts.sh"
PATH=$PATH:/usr/sbin:/sbin
need etcd tc

head -c $((4 << 20)) /dev/urandom >"$work/data"
hosts_up 3
for copies in 2 1; do
    root=$HOSTS_STATE/disk/root$copies
    on h1 0 "" "$capstan" up --hosts h1,h2 --agent "$hosts agent" --root "$root" \
        --copies $copies --targets 1 --wait 100
    cp -r "$HOSTS_STATE/h1.disk/root$copies" "$HOSTS_STATE/h3.disk/"
    on h3 0 "" "$capstan" put --root "$root" "$work/data" /data
    on h2 0 "" tc qdisc add dev eth0 root tbf rate 1mbit burst 32kb latency 400ms
    on h3 0 "" env CAPSTAN_TIMEOUT_MS=8000 "$capstan" get --root "$root" /data "$work/back"
    cmp "$work/data" "$work/back" || fail "other bytes, with $copies copies"
    on h3 0 "slow: reads" "$capstan" status --root "$root"
    rm "$work/back"
    [ $copies = 1 ] || on h2 0 "" tc qdisc del dev eth0 root
done

(sleep 3 && "$hosts" link h2 down) &
on h3 1 "did not answer in time" env CAPSTAN_TIMEOUT_MS=3000 "$capstan" get --root "$root" \
    /data "$work/back"
