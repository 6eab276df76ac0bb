# SPDX-License-Identifier: BSD-3-Clause
# An installed cluster with one copy, whose hosts keep the cluster files that they had: it is
# grown by `capstan join`, loses etcd, meets files with raised versions, is edited, shrunk
# and restored. Each "host" is a directory; the test has its own network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/cluster/lib.sh"
PATH=$PATH:/usr/sbin:/sbin
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"
mkdir "$root"

start() {
    for name; do
        if [ "$name" = etcd ]; then
            ETCD_UNSUPPORTED_ARCH=arm64 etcd --data-dir "$work/etcd" --heartbeat-interval=10 \
                --election-timeout=100 --listen-client-urls http://127.0.0.1:2379 \
                --advertise-client-urls http://127.0.0.1:2379 >>"$work/etcd.log" 2>&1 &
        else
            : >"$work/$name.out"
            "$top_builddir/src/server/capstan-server" --cluster "$root/$name/cluster.yaml" \
                --name "$name" >>"$work/$name.out" 2>>"$root/$name.log" &
        fi
        echo $! >"$work/$name.pid"
        [ "$name" != etcd ] || soon python3 -c '
import http.client, sys
to = http.client.HTTPConnection("127.0.0.1", 2379)
to.request("POST", "/v3/kv/range", "{\"key\":\"YQ==\"}")
sys.exit(to.getresponse().status != 200)'
    done
}

stop() {
    for name; do
        [ -f "$work/$name.pid" ] || continue
        kill "$(cat "$work/$name.pid")" 2>/dev/null
        wait "$(cat "$work/$name.pid")" || :
        rm "$work/$name.pid"
    done
}
trap 'stop s1 s2 s3 s4 etcd; end' EXIT

# ready SERVER...: they have said so, as `systemctl start` waits for it
ready() {
    for name; do soon grep "ready:" "$work/$name.out"; done
}

empty_etcd() {
    stop etcd
    rm -r "$work/etcd"
    start etcd
}

has() {
    for file in a b c d; do
        "$capstan" get "/$file" - | cmp - "$work/$1" || fail "/$file is not $1"
    done
}

put() {
    for file in a b c d; do "$capstan" put "$work/$1" "/$file" || fail put; done
}

head -c 2500000 /dev/urandom >"$work/old"
head -c 2500000 /dev/urandom >"$work/new"
export CAPSTAN_CLUSTER="$work/first.yaml"
printf 'cluster: 7d3c1a57\nauth: none\netcd: ["127.0.0.1:2379"]\nservers:\n' >"$CAPSTAN_CLUSTER"
for n in 1 2; do
    mkdir -p "$root/s$n/disk/1"
    printf '  - name: s%s\n    node: 127.0.0.1\n    targets:\n' $n
    printf '      - {id: %s, service: 2400%s, directory: %s}\n' $n $n "$root/s$n/disk/1"
done >>"$CAPSTAN_CLUSTER"
for name in s1 s2; do cp "$CAPSTAN_CLUSTER" "$root/$name/cluster.yaml"; done
start etcd s1 s2
ready s1 s2
put old

join() {
    mkdir -p "$root/$1"
    gives 0 "server $1 is in the map" join 127.0.0.1 --cluster "$root/$1/cluster.yaml" \
        --name "$1" --node 127.0.0.1 --directory "$root/$1/disk"
    start "$1"
}
join s3
gives 0 "server s1 has no copies" target drain s1 --server s3
put new
stop s1 s2 s3
empty_etcd
start s1 s2 s3
soon "$capstan" status
has new
echo "ok: an emptied etcd"

stop s2
{ echo "version: 100"; cat "$work/first.yaml"; } >"$root/s2/cluster.yaml"
start s2
soon grep "is refused.*lacks copy 1 of target 1" "$root/s2.log"
soon "$capstan" status
gives 1 "which counts, in: the places of copies" status --cluster "$root/s2/cluster.yaml"
gives 0 "name: 's3'" target map --cluster "$root/s2/cluster.yaml"
has new
echo "ok: a raised version"

export VISUAL="sed -i /^etcd:/iadmins:\ [4711]"
gives 0 "the map has version" target edit
gives 0 "4711" target map
VISUAL="sed -i s,s3/disk/copy,s3/disk/other,"
TMPDIR=$work gives 1 "changes a directory of server s3, which runs" target edit
gives 1 "the map has changed since" target edit "$work/first.yaml"
echo "ok: edit"

stop s1
gives 0 "server s1 gets a copy" target replace 2 --copy s2 --server s1 --no-wait
gives 0 "its move to server s1 is given up" target cancel
gives 0 "no move is under way" target cancel
start s1
stop s2 s3
gives 1 "server s1 runs" target add --total 4
echo "ok: cancel, and target add"

stop s1
tar -cf "$work/backup.tar" -C "$root" s1 s2 s3
start s1 s2 s3
ready s1 s2 s3
join s4
gives 0 "is removed" server remove s2
gives 0 "is removed" server remove s3
put old
has old # by a file of which no place is left
gives 0 "" join --cluster "$root/s4/cluster.yaml"
echo "ok: all places gone"

stop s1 s2 s3 s4
rm -r "$root/s1" "$root/s2" "$root/s3"
tar -xf "$work/backup.tar" -C "$root"
gives 1 "start etcd empty" restore --cluster "$root/s2/cluster.yaml"
empty_etcd
for name in s2 s1 s3; do gives 0 "start them" restore --cluster "$root/$name/cluster.yaml"; done
start s4 s1 s2 s3
soon "$capstan" status
has new
wait "$(cat "$work/s4.pid")" && fail "a server of the abandoned future ends well"
rm "$work/s4.pid"
grep "was restored from a backup, but server s4 was not\|has no server s4" "$root/s4.log" ||
    fail "s4 does not say why it ends"
gives 0 "" target map --cluster "$root/s4/cluster.yaml"
grep -q "name: 's4'" "$work/said" && fail "a later file counts"
echo "ok: restore"
