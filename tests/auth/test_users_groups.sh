# SPDX-License-Identifier: BSD-3-Clause
# With munge, servers look a user's groups up themselves: the last of 1,024 gives its rights,
# and beyond that their logs warn. The accounts exist in a mount namespace of the test's own.
. "$top_srcdir/tests/lib/common.sh"
own_mounts
. "$top_srcdir/tests/auth/users.sh"

# User 52000 is in the groups 7977 to 9000, user 52001 in one more before them.
{
    cat /etc/passwd
    echo "within:x:52000:52000::/:/bin/sh"
    echo "beyond:x:52001:52001::/:/bin/sh"
} >"$work/passwd"
{
    cat /etc/group
    echo "g7976:x:7976:beyond"
    seq 7977 9000 | sed 's/.*/g&:x:&:within,beyond/'
} >"$work/group"
chmod 644 "$work/passwd" "$work/group"
{ mount --bind "$work/passwd" /etc/passwd && mount --bind "$work/group" /etc/group; } ||
    skip "no bind mounts"
[ "$(id -G within | wc -w)" = 1025 ] || skip "accounts do not come from /etc/group"

munge_up --servers 2
echo minutes >"$work/minutes"
for group in 8999 9000; do
    { "$capstan" mkdir /$group && "$capstan" put "$work/minutes" /$group/file &&
        "$capstan" chown 0:$group /$group /$group/file && "$capstan" chmod 770 /$group &&
        "$capstan" chmod 660 /$group/file; } || fail "the files of group $group"
done
mkdir -m 777 "$work/out"

# member USER GROUPS COMMAND...: the process has these groups, whatever its account has
member() {
    user=$1 group=$2
    shift 2
    setpriv --reuid "$user" --regid "$user" --groups "$group" "$@"
}

member 52000 "$(seq -s, 7977 9000)" "$capstan" get /9000/file "$work/out/got" &&
    cmp "$work/minutes" "$work/out/got" || fail "read by the last group"
member 52000 "$(seq -s, 7977 9000)" "$capstan" mv /9000/file /9000/old || fail rename
member 52000 9000 "$capstan" put "$work/minutes" /9000/file || fail create
! grep "more than 1024 groups" "$root"/s*.log || fail "a warning within the limit"

member 52001 8999 "$capstan" get /8999/file "$work/out/other" || fail "a group within the limit"
refused "Permission denied" member 52001 9000 "$capstan" get /9000/file "$work/out/stolen"
grep "user 52001 is in more than 1024 groups" "$root"/s*.log || fail "no warning in the logs"
member 52001 "$(seq -s, 7976 9000)" "$capstan" ls /8999 2>&1 |
    grep "is in more than 1024 groups" || fail "no warning from the command"
