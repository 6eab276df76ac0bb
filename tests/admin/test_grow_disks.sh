# SPDX-License-Identifier: BSD-3-Clause
# Where moved targets go if a server's targets are mounted disks, and what stays behind: only
# a move that balance or upkeep has begun deletes the old directory, whoever finishes it.
# Moved copies take ports that nobody has tried, so the test has its own network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
PATH=$PATH:/usr/sbin:/sbin
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

end_all() {
    [ -z "$background" ] || kill "$background" 2>/dev/null
    "$capstan" down --root "$root" >/dev/null 2>&1
    umount -l "$root/s1" "$root/s2/t1" "$root/s2/t2" "$work/disk"
    end
}
trap end_all EXIT
for dir in "$root/s1" "$root/s2/t1" "$root/s2/t2" "$work/disk"; do
    mkdir -p "$dir"
    mount -t tmpfs -o size=512m capstan-test "$dir" || skip "no file system can be mounted here"
done

# has DIRECTORY N: so many moved targets lie there
has() {
    [ "$(find "$1" -path '*/copy-*/target' | wc -l)" = "$2" ]
}
is_moving() {
    "$capstan" target map | grep -q replaces:
}
has_moved() {
    "$capstan" target map >"$work/said" && ! grep -q replaces: "$work/said"
}

head -c $((32 << 20)) /dev/urandom >"$work/data"
cluster_up --servers 2 --targets 2 --stripe-size 64k
gives 0 "" put "$work/data" /data
gives 0 "" server add s2

# Balance finishes what `target replace' has begun, and the old directory stays.
gives 0 "" upkeep pause
gives 0 "" target replace 3 --copy s2 --server s1 --no-wait
gives 0 "s2/t1 there can be deleted" balance
[ -d "$root/s2/t1/objects" ] || fail "balance deletes what target replace leaves"

# So does upkeep.
gives 0 "" target replace 4 --copy s2 --server s1 --no-wait
gives 0 "" upkeep resume
at_last has_moved
gives 0 "s2: $root/s2 gets nothing" balance
[ -d "$root/s2/t2/objects" ] || fail "upkeep deletes what target replace leaves"
has "$root/s2" 0 || fail "balance fills the file system above the disks"

# The remedy; and `target replace' takes that disk too.
gives 0 "" server add s2 --directory "$work/disk"
gives 0 "server s2 gets a copy" target replace 3 --copy s1 --server s2
has "$work/disk" 1 || fail "target replace does not take the added disk"
gives 1 "has that copy already" target drain s2 --server s2

# Upkeep finishes what balance has begun, and the old directory goes.
gives 0 "" upkeep pause
before=$(find "$root/s1" -name target | wc -l)
"$capstan" balance --rate 1M >"$work/slow" 2>&1 &
background=$!
at_last is_moving
kill -KILL $background
wait $background
background=
gives 0 "" upkeep resume
at_last has_moved
has_deleted() {
    [ "$(find "$root/s1" -name target 2>/dev/null | wc -l)" = $((before - 1)) ]
}
at_last has_deleted
has "$work/disk" 2 || fail "the new disk has no two targets"

# Without a disk for it, a copy goes above the disks as in 0.2, but not silently.
gives 0 "" server remove s2 --directory "$work/disk"
id=1
[ -d "$root/s1/t1/objects" ] || id=2
gives 0 "warning: $root/s2 on server s2" target add-copy $id --server s2
has "$root/s2" 1 || fail "the copy is not beside the server's others"
"$capstan" get /data - | cmp - "$work/data" || fail "/data has other bytes"
