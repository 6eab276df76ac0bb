# SPDX-License-Identifier: BSD-3-Clause
# Commands on a server's own host, whose name leads to 127.0.1.1 as on Debian:
# `safe-to-stop` sees the member of etcd at the host's address, and `check` with an earlier
# cluster file does not take the server for another program. The test has its own network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/cluster/lib.sh"
PATH=$PATH:/usr/sbin:/sbin
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"
ip address add 192.0.2.1/32 dev lo && ip address add 192.0.2.2/32 dev lo ||
    skip "no loopback interface"
printf '127.0.0.1 localhost\n127.0.1.1 own\n' >"$work/hosts"
hostname own && mount --bind "$work/hosts" /etc/hosts || skip "/etc/hosts cannot be covered"

pids=
trap 'kill $pids; wait; rm -rf --one-file-system "$work"' EXIT

mkdir -p "$root/s1" "$root/s2"
cat >"$work/earlier.yaml" <<END
cluster: 7d3c1a57
auth: none
servers:
  - name: s1
    node: own
    targets: [{id: 1, service: 24001, directory: $root/s1}]
END
export CAPSTAN_CLUSTER="$work/cluster.yaml"
cat "$work/earlier.yaml" - >"$CAPSTAN_CLUSTER" <<END
  - name: s2
    node: 192.0.2.2
    targets: []
    copies: [{id: 1, service: 24002, directory: $root/s2}]
etcd: ["192.0.2.1:2379"]
END
ETCD_UNSUPPORTED_ARCH=arm64 etcd --data-dir "$work/etcd" \
    --listen-client-urls http://192.0.2.1:2379 --advertise-client-urls http://192.0.2.1:2379 \
    >"$work/etcd.log" 2>&1 &
pids=$!
for name in s1 s2; do
    "$top_builddir/src/server/capstan-server" --name $name >"$root/$name.log" 2>&1 &
    pids="$! $pids"
done
soon "$capstan" status

gives 1 "etcd: 0 of its 1 members would be left;" safe-to-stop s1
gives 0 "s2: safe to stop" safe-to-stop s2

gives 0 "" target handover 1 --server s2
soon "$capstan" status # the copy of s1 is in sync again
gives 1 "this cluster file is an earlier one" check --cluster "$work/earlier.yaml" --timeout 6
! grep "is taken\|no server runs" "$work/said" || fail "s1 is taken for another program"
gives 0 "" join 192.0.2.1 --cluster "$work/earlier.yaml"
gives 0 "" mkdir --cluster "$work/earlier.yaml" /found
