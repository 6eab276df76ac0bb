# SPDX-License-Identifier: BSD-3-Clause
# Swapped disks: `capstan status` and `check` say whose they are and advise nothing that
# loses them. With each put back all is well.
. "$top_srcdir/tests/cluster/lib.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

swap() {
    mv "$root/$1" "$work/tray" && mv "$root/$2" "$root/$1" && mv "$work/tray" "$root/$2" ||
        fail "swap"
}

# tells COMMAND WORDS...
tells() {
    gives 1 "put each disk back, and start them; delete nothing" "$1" --root "$root"
    shift
    for words; do grep -qF -- "$words" "$work/said" || fail "'$words' is not said"; done
    ! grep "promote\|is lost\|are lost" "$work/said" || fail "the advice misleads"
}

has_data() {
    "$capstan" get /data - | cmp - "$work/data" || fail "other bytes"
}

follow_advice() {
    gives 0 "" down
    swap "$1" "$2"
    cluster_up
    has_data
    soon "$capstan" status # all copies are in sync
}

head -c 3000000 /dev/urandom >"$work/data"
cluster_up --servers 2 --targets 1 --copies 2
gives 0 "" put "$work/data" /data
soon "$capstan" status

pid=$(server_pid s2)
kill "$pid"
soon sh -c "! grep -s '^State:.[^Z]' /proc/$pid/status"
swap s2/t1 s2/c1
has_data
tells status "server s2 has a wrong disk: $root/s2/t1 belongs to target 1 of server s2" \
    "server s2 has a wrong disk: $root/s2/c1 belongs to target 2 of server s2"
follow_advice s2/t1 s2/c1
echo "ok: two disks of one host"

gives 0 "" down
swap s1/t1 s2/c1
tells check "server s1 has a wrong disk: $root/s1/t1 belongs to target 1 of server s2"
tells status "lost: target 1" "$root/s2/c1 belongs to target 1 of server s1"
follow_advice s1/t1 s2/c1
echo "ok: the copies of one target on two hosts"
