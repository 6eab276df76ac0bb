# SPDX-License-Identifier: BSD-3-Clause
# A user in 1,024 groups has the rights of the last one, on a mount and with the preload
# library. Beyond that limit there is a warning.
. "$top_srcdir/tests/posix/lib.sh"

[ "$(id -u)" = 0 ] || skip "other users need root"
need setpriv python3
need_fuse
chmod 755 "$work"
cluster_up --servers 2 --auth none
mount_up "$work/mnt"
last=9000
mkdir -m 770 "$work/mnt/team"
echo minutes >"$work/mnt/team/file"
chmod 660 "$work/mnt/team/file"
chgrp -R $last "$work/mnt/team"

# member COUNT COMMAND...: of so many groups, which end with the team's
member() {
    count=$1
    shift
    setpriv --reuid 52000 --regid 52000 --groups "$(seq -s, $((last + 1 - count)) $last)" "$@"
}

member 1024 cat "$work/mnt/team/file" | grep -x minutes || fail "read on a mount"
member 1024 mv "$work/mnt/team/file" "$work/mnt/team/old" || fail "rename on a mount"
member 1024 touch "$work/mnt/team/new" || fail "create on a mount"
member 1024 chgrp $last "$work/mnt/team/new" || fail "chgrp on a mount"
# A process that changes its groups has their rights at once, also where a group bars it.
echo news >"$work/mnt/barred"
chgrp $last "$work/mnt/barred"
chmod 606 "$work/mnt/barred"
python3 -c '
import os, sys
def opens(name, flags):
    try:
        os.close(os.open(f"{sys.argv[1]}/{name}", flags))
    except PermissionError:
        return False
    return True
for groups in [[9000], [], [8999], [8999, 9000]] * 5:
    os.setgroups(groups)
    os.seteuid(52000)
    for flags in os.O_RDONLY, os.O_WRONLY | os.O_CREAT:
        assert opens("team/old", flags) == (9000 in groups) != opens("barred", flags), groups
    assert opens("team", os.O_RDONLY) == (9000 in groups), groups
    os.seteuid(0)' "$work/mnt" || fail "changing groups"
# Where the mode alone decides, groups are not read: too many would cause the warning.
mkdir -m 1777 "$work/mnt/tmp"
# shellcheck disable=SC2016 # the inner shell expands it
member 1025 sh -ec 'cd "$0"; mkdir -m 700 own; echo a >own/a; chmod 600 own/a; cat own/a
    ls -l . own; mv own/a b; rm -r b own' "$work/mnt/tmp" || fail "work in an own directory"
! grep groups "$work/mount.log" || fail "a warning within the limit"
! member 1025 cat "$work/mnt/team/old" || fail "a group beyond the limit counts"
[ "$(grep -c "user 52000 is in more than 1024 groups" "$work/mount.log")" = 1 ] ||
    fail "not one warning: $(cat "$work/mount.log")"

member 1 test -r "$preload" || skip "other users have no access to $top_builddir"
member 1024 env LD_PRELOAD="$preload" cat /capstan/team/old | grep -x minutes ||
    fail "read with the preload library"
member 3000 env LD_PRELOAD="$preload" cat /capstan/team/old 2>&1 |
    grep "is in more than 1024 groups" || fail "no warning from the preload library"
# access(2) goes by the real user, and by the same groups.
LD_PRELOAD=$preload python3 -c '
import os
os.setgroups([9000])
os.setresuid(52000, 0, 0)
assert os.access("/capstan/team/old", os.W_OK)' || fail "access(2) of the real user"
