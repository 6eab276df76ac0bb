# SPDX-License-Identifier: BSD-3-Clause
# No port of a private cluster's etcd answers a caller without that cluster's certificate: with
# one member or three, and after changes of auth and the secret.
. "$top_srcdir/tests/cluster/hosts.sh"
. "$top_srcdir/tests/cluster/etcd_ports.sh"
need etcd ss python3

root=$HOSTS_STATE/disk/root
other=$HOSTS_STATE/disk/other

up() {
    on h1 0 "" "$capstan" up --root "$root" --wait 100 "$@"
}

is_closed() {
    etcd_answers 6 "$root/secret.tls" h1 h2 h3
    for stranger in plain anonymous "$other/secret.tls"; do
        etcd_answers 0 "$stranger" h1 h2 h3
    done
    on h1 0 "" "$capstan" get --root "$root" /data "$work/back"
    cmp "$work/data" "$work/back" || fail "other bytes"
}

hosts_up 3
head -c 3000000 /dev/urandom >"$work/data"

echo "--- one member, which a growing cluster gains"
on h1 0 "" "$capstan" up --root "$other" --wait 100
on h1 0 "" "$capstan" server add --root "$other" s2
etcd_answers 1 "$other/secret.tls" h1
etcd_answers 0 plain h1
etcd_answers 0 anonymous h1
on h1 0 "" "$capstan" down --root "$other"

echo "--- three members"
up --hosts h1,h2,h3 --agent "$hosts agent" --copies 2 --targets 1
on h1 0 "" "$capstan" put --root "$root" "$work/data" /data
is_closed
on h2 0 "all is well" "$capstan" check --root "$root"
! grep warning "$work/said" || fail "check warns of a closed etcd"
on h2 0 "" sh -c '[ -z "$(find "$0/secret.tls" "$0"/etcd2/tls -perm /077)" ]' "$root"

echo "--- a user without the certificates is not told that etcd fails"
on h2 0 "" mv "$root/secret.tls" "$root/away"
on h2 0 "all is well" "$capstan" check --root "$root"
on h2 0 "" mv "$root/away" "$root/secret.tls"

echo "--- an open cluster, and a closed one again"
up --auth none
etcd_answers 6 plain h1 h2 h3
up --auth secret
is_closed

echo "--- a new secret"
on h1 0 "" "$capstan" down --root "$root"
on h1 0 "" sh -c 'rm "$0/secret"; cp -r "$0/secret.tls" "$0.old"' "$root"
on h1 0 "" "$capstan" secret "$root/secret"
up
is_closed
etcd_answers 0 "$root.old" h1 h2 h3

on h1 0 "" "$capstan" down --root "$root" --purge
for name in h1 h2 h3; do on $name 0 "" test ! -e "$root"; done
