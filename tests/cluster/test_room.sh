# SPDX-License-Identifier: BSD-3-Clause
# A full disk allows overwriting, and the room of a removed file can be used at once (room.py).
# The two targets have disks of their own, so a file's home may have room while the other lacks it.
# shellcheck disable=SC2154 # the library sets work, root and capstan
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/posix/lib.sh"
need_fuse

end_all() {
    "$capstan" umount "$work/mount"
    "$capstan" down --root "$root" >/dev/null 2>&1
    umount -l "$root/s1" "$root/s2"
    end
}
trap end_all EXIT
for disk in s1:200m s2:4g; do
    mkdir -p "$root/${disk%:*}"
    mount -t tmpfs -o "size=${disk#*:}" capstan-test "$root/${disk%:*}" ||
        skip "no file system can be mounted here"
done
cluster_up --servers 2 --targets 1 --stripe-size 64k
mount_up "$work/mount"
python3 "$top_srcdir/tests/cluster/room.py" "$work/mount" "$root/s1" "${CAPSTAN_SEED:-$$}" ||
    fail "seed ${CAPSTAN_SEED:-$$}"
