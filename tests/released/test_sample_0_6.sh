# SPDX-License-Identifier: BSD-3-Clause
# A cluster of version 0.6 (commit 75d7c497, disk format 6) opens whole: three servers, two copies,
# ACLs, limits of a directory and a group, and a backup. The map in etcd names /srv/sample and
# fixed ports, so the test has its own mounts and network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
sample=$top_srcdir/tests/released/sample-0.6
. "$top_srcdir/tests/released/samples.sh"
root=/srv/sample/cluster
need getfacl
unpack_at_srv

migrates
is_whole "after the first start"
changes_copies 3
gives 0 "" quota
grep -qE '^51003 .* 1000' "$work/said" || fail "the group's limit"
grep -qE '^/project .* 100.0 MiB' "$work/said" || fail "the directory's limit"
gives 0 "" backup --verify /srv/sample/backup
if [ "$(awk '{ print $3; exit }' /proc/self/uid_map)" -gt 51004 ]; then
    mount_up "$work/mnt"
    (cd "$work/mnt" && sed -n 's/^# file: //p' "$sample/acls" | xargs getfacl -n) |
        diff "$sample/acls" - || fail "other ACLs"
else
    echo "left out: the ACLs, since this namespace lacks their users"
fi
