# SPDX-License-Identifier: BSD-3-Clause
# Commands that free copies, beside a server that is away. Each ends, or names the cause for
# which it waits; the remedy that it names helps.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

ask() {
    timeout 120 "$capstan" "$@"
}
is_well() {
    ask status >"$work/said" 2>&1
}

mkdir "$work/archive"
head -c 5000000 /dev/urandom >"$work/data"
cluster_up --servers 4 --targets 1 --copies 2
for name in open sealed archived forced; do
    gives 0 "" put "$work/data" /$name
done

gives 0 "" ec enable --data-slices 2
gives 0 "" seal /sealed
gives 0 "" tier archive --to "$work/archive" /archived /forced
at_last is_well
stop_server s2

# Nothing gives up the copies on s2.
gives 1 "on server s2 is away" ec encode --timeout 15 /open
gives 0 "writable" tier status /open
gives 1 "on server s2 is away" tier release --timeout 15 /archived
gives 0 "present" tier status /archived
gives 0 "" tier release --force /forced
"$capstan" ec encode /sealed >"$work/encode" 2>&1 &
background=$!
at_last grep -q "waits: .* on server s2 is away" "$work/encode"

# The order outlasts that.
cluster_up
at_last has_ended "$background"
wait "$background" && grep -q "^1 file .* coded$" "$work/encode" ||
    fail "encode: $(cat "$work/encode")"
background=

at_last is_well
gives 0 "1 file (4.8 MiB) coded" ec encode /open
gives 0 "" tier release /archived
ask get /open - | cmp - "$work/data" || fail "wrong bytes"
