# SPDX-License-Identifier: BSD-3-Clause
# A full cluster takes new data after it has got a server, and again after a new disk. A
# balance that is interrupted or killed goes on. Nothing leaves a server without a place.
# Moved copies take ports that nobody has tried, so the test has its own network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/cluster/lib.sh"
PATH=$PATH:/usr/sbin:/sbin
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

end_all() {
    [ -z "$background" ] || kill "$background" 2>/dev/null
    "$capstan" down --root "$root" >/dev/null 2>&1
    umount -l "$root/s1" "$root/s2" "$work/disk"
    end
}
trap end_all EXIT
for dir in "$root/s1" "$root/s2" "$work/disk"; do
    mkdir -p "$dir"
    mount -t tmpfs -o size=256m capstan-test "$dir" || skip "no file system can be mounted here"
done

# fill FILES: at least so many more find room, and then none
n=0
fill() {
    least=$((n + $1))
    while "$capstan" put "$work/data" /f$n 2>"$work/said"; do
        n=$((n + 1))
        [ $n -lt 100 ] || fail "the disks do not fill"
    done
    grep "No space left" "$work/said" || fail "$(cat "$work/said")"
    [ $n -ge $least ] || fail "$n files have found room, not $least"
}

# slow_balance SIGNAL
slow_balance() {
    "$capstan" balance --rate 1M >"$work/slow" 2>&1 &
    background=$!
    until "$capstan" target map | grep "fill_mib_s: 1$"; do
        kill -0 $background || fail "balance has ended: $(cat "$work/slow")"
        sleep 0.2
    done
    kill "-$1" $background
    wait $background && fail "balance was not stopped"
    background=
}

head -c $((8 << 20)) /dev/urandom >"$work/data"
cluster_up --targets 6 --stripe-size 64k
fill 10
gives 1 "\`capstan server add\` starts one" balance
gives 2 "neither add nor remove" server take s2
gives 1 "servers are called s1 to s64" server add node7
gives 1 "no other server has room" server remove s1
gives 1 "no such server" server remove s9
gives 0 "2 servers, 6 targets" server add s2
gives 0 "3 moves" balance --dry-run
[ -z "$(find "$root/s2" -mindepth 1 -type d)" ] || fail "a dry run has moved something"
slow_balance KILL
gives 0 "would move" balance --dry-run
gives 0 "3 moves" balance
fill 10
gives 1 "no other server has room" server remove s2

gives 1 "cannot write to $work/none" server add s1 --directory "$work/none"
gives 1 "was given no disk" server remove s1 --directory "$work/none"
mkdir "$work/none"
gives 0 "" server add s1 --directory "$work/none"
mv "$work/none" "$work/unmounted"
gives 0 "$work/none gets nothing" balance
gives 0 "" server remove s1 --directory "$work/none"
gives 0 "" target map
! grep "$work/none" "$work/said" || fail "the disk stays in the map"
gives 0 "" server add s1 --directory "$work/disk"
slow_balance TERM
grep "the same command goes on" "$work/slow" || fail "$(cat "$work/slow")"
gives 0 "2 moves" balance
[ "$(find "$work/disk" -name target | wc -l)" = 2 ] || fail "the new disk has no two targets"
fill 10

kill -9 "$(server_pid s2)"
cluster_up
for i in $(seq 0 $((n - 1))); do
    "$capstan" get "/f$i" - | cmp - "$work/data" || fail "/f$i has other bytes"
done
gives 0 " 0 problems" fsck

# The only copy is not made anew where its disk is not mounted.
gives 0 "" down
mount -t tmpfs none "$work/disk"
gives 1 "$work/disk/copy-" up
umount "$work/disk"
