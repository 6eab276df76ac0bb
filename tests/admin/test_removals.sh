# SPDX-License-Identifier: BSD-3-Clause
# Two servers are removed at once: neither gets the other's copies. The moves keep storage
# that fallocate has reserved, and give holes neither storage nor time. Moved copies take
# ports that nobody has tried, so the test has its own network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/posix/lib.sh"
PATH=$PATH:/usr/sbin:/sbin
need_fuse
need etcd ip fallocate

# stored_mib: in the objects of all copies
stored_mib() {
    find "$root" -path '*/objects/*' -type f -printf '%b\n' |
        awk '{ sum += $1 } END { printf "%d\n", sum / 2048 }'
}

cluster_up --servers 4 --targets 2 --copies 2
head -c $((8 << 20)) /dev/urandom >"$work/data"
gives 0 "" put "$work/data" /data
mount_up "$work/mnt"
fallocate -l 32M "$work/mnt/reserved" || skip "the file system reserves no storage"
truncate -s 4T "$work/mnt/holes" || fail truncate
least=80
if [ "$(stat -f -c %T "$root")" != tmpfs ]; then # which does not tell where they are
    fallocate -o 512M -l 16M "$work/mnt/holes" || fail "a range in a sparse file"
    fallocate -n -o 2G -l 16M "$work/mnt/holes" || fail "a range beyond the end"
    least=144
fi
"$capstan" umount "$work/mnt" || fail umount
before=$(stored_mib)
[ "$before" -ge $least ] || fail "two copies of $((least / 2)) MiB take $before MiB"
"$capstan" stat --json /holes | grep '"size"\|mtime' >"$work/stat" || fail stat

"$capstan" server remove s1 --rate 1M --wait 100 >"$work/first" 2>&1 &
background=$!
until "$capstan" target map | sed -n "/name: 's1'/,/targets:/p" | grep "leaving: true"; do
    kill -0 $background || fail "the first removal has ended: $(cat "$work/first")"
    sleep 0.1
done
gives 0 "server s2 is removed" server remove s2 --wait 100
! grep "server s1 gets a copy" "$work/said" || fail "a server that leaves is filled"
wait $background || fail "the first removal: $(cat "$work/first")"
background=
cat "$work/first"
! grep "server s1 has no copy.*can be deleted" "$work/first" || fail "a copy is left behind"
gives 0 "2 servers, 8 targets" up
gives 0 "" safe-to-stop s3

after=$(stored_mib)
[ "$after" -ge $least ] && [ "$after" -le $((before + 4)) ] ||
    fail "$before MiB were stored, and now $after MiB"
"$capstan" get /data - | cmp - "$work/data" || fail "other bytes"
"$capstan" stat --json /holes | grep '"size"\|mtime' | diff "$work/stat" - ||
    fail "the moves have changed a file's size or time"
