# SPDX-License-Identifier: BSD-3-Clause
# Two disks die on two servers that go on running. Upkeep replaces both copies, at the rate
# that it is given: after two minutes, or with CAPSTAN_TEST_SHORT after --repair-after.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

is_full() {
    says "redundancy: full" "$capstan" status
}

# kill_disk TARGET SERVER: a file takes the place of that copy's directory
kill_disk() {
    directory=$("$capstan" target map | awk -v id="$1" -v name="$2" '
        { gsub(/[\047"]/, "") }
        $2 == "name:" { server = $3 }
        $2 == "id:" { target = $3 }
        $1 == "directory:" && server == name && target == id { print $2 }')
    mv "$directory" "$directory.dead" && touch "$directory" && rm -r "$directory.dead" ||
        fail "no copy of target $1 on $2"
    echo "directory: '$directory'" >>"$work/dead"
}

is_replaced() {
    "$capstan" target map >"$work/said" && ! grep -qFf "$work/dead" "$work/said"
}

cluster_up --servers 4 --targets 1 --copies 2
head -c 40000000 /dev/urandom >"$work/data"
gives 0 "" put "$work/data" /data
at_last is_full
gives 2 "at least 256K" upkeep --repair-rate 1
gives 0 "at most 1.0 MiB a second" upkeep --repair-rate 1M
[ -z "${CAPSTAN_TEST_SHORT:-}" ] || gives 0 "" upkeep --repair-after 1s

kill_disk 1 s2
kill_disk 3 s4
at_last says "redundancy: degraded" "$capstan" status
[ -n "${CAPSTAN_TEST_SHORT:-}" ] || sleep 100 # of the two minutes
at_last says " s left" "$capstan" status
at_last is_replaced
at_last is_full
"$capstan" get /data - | cmp - "$work/data" || fail "wrong bytes"
! grep "promote --force" "$root"/s*.log || fail "a log advises a forced promotion"
