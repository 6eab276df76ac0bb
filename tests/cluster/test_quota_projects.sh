# SPDX-License-Identifier: BSD-3-Clause
# Quotas of groups and directories on a cluster that knows its users: the counts against find
# and du on a local copy of the tree; df; EDQUOT through tools, a mount and the preload library;
# the trash, clones and a restart; scans that come by themselves.
. "$top_srcdir/tests/auth/users.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
need_fuse

munge_up --servers 2 --stripe-size 65536
"$capstan" upkeep --quota-every 0 --trash 1h >/dev/null || fail "upkeep"
mnt=$work/mnt
mount_up "$mnt"
quota() {
    "$capstan" quota "$@" >"$work/said" 2>&1 || fail "quota $*: $(cat "$work/said")"
}

refused "takes one of" "$capstan" quota set $one --group $one --bytes 1G
refused "takes one of" "$capstan" quota --group $one --directory /
refused "no such group" "$capstan" quota set --group no-such-group --bytes 1G
refused "No such file" "$capstan" quota set --directory /none --bytes 1G
refused "begin" "$capstan" quota set --directory . --bytes 1G
refused "'admins'" as_user $one "$capstan" quota set --directory / --bytes 1T
refused "'admins'" as_user $one "$capstan" quota remove --group $one
refused "only administrators" as_user $one "$capstan" quota --group $two

# The same tree on the mount and on a local disk.
head -c 1048576 /dev/urandom >"$work/data"
chmod 644 "$work/data"
mkdir "$work/local"
for top in "$mnt" "$work/local"; do (
    set -e
    cd "$top" && umask 0
    mkdir -p "a b/inner/deep" other
    chgrp $two other && chmod g+s other
    cp "$work/data" "a b/one" && cp "$work/data" "a b/inner/deep/two" && cp "$work/data" other/three
    chmod 666 "a b/one" "a b/inner/deep/two" other/three
    ln "a b/one" "a b/inner/again" && ln other/three "a b/three" && ln -s one "a b/symlink"
) || fail "the tree in $top"; done
refused "Not a directory" "$capstan" quota set --directory "/a b/one" --bytes 1G
quota set --directory "/a b" --bytes 10M --files 100
quota set --directory "capstan:/a b/inner/" --bytes 20M
quota set --group $two --files 50

# counts KEY INDEX FIND_ARGUMENT...: that quota has what find and du see
counts() {
    key=$1 index=$2
    shift 2
    files=$(cd "$work/local" && find "$@" -printf '%i\n' | sort -u | wc -l)
    bytes=$(cd "$work/local" && find "$@" -type f -print0 | du -cb --files0-from - | tail -n 1 | cut -f 1)
    holds "[(q['bytes'], q['files']) for q in it['$key'] if $index in q.values()] ==
           [($bytes, $files)]" "$capstan" quota || fail "$*: not $bytes, $files: $(cat "$work/said")"
}
counts directories "'/a b'" "a b"
counts directories "'/a b/inner'" "a b/inner"
counts groups $two . -gid $two
holds "[q['directory'] for q in it['directories']] == ['/a b/inner', '/a b']" \
    as_user $one "$capstan" quota --directory "/a b/inner/deep" || fail "a user sees $(cat "$work/said")"
says "has no limit" "$capstan" quota --directory /other || fail "$(cat "$work/said")"

# df shows the project that has least left, and the cluster elsewhere.
df_says() {
    wanted=$1
    shift
    said=$("$@" | tail -n 1 | xargs)
    [ "$said" = "$wanted" ] || fail "$*: '$said', not '$wanted'"
}
for dir in "a b" "a b/inner/deep"; do
    df_says "10M 3M 7M 100 7" as_user $one df -BM --output=size,used,avail,itotal,iused "$mnt/$dir"
    df_says "10M 3M 7M 100 7" as_user $one env LD_PRELOAD="$preload" \
        df -BM --output=size,used,avail,itotal,iused "/capstan/$dir"
done
df_says 2560 preloaded python3 -c \
    'import os; print(os.fstatvfs(os.open("/capstan/a b", os.O_RDONLY)).f_blocks)'
[ "$(stat -f -c %b "$mnt/other")" -gt 5120 ] || fail "df outside of a project"

# A full project refuses everybody, and only there.
quota set --directory "/a b/inner" --bytes 2M
grep -q "^/a b/inner .*writes, new files" "$work/said" || fail "not shown: $(cat "$work/said")"
is_full() {
    refused "capstan quota --directory" as_user $one "$capstan" put "$work/data" "/a b/inner/new"
    refused "Disk quota exceeded" as_user $two dd if="$work/data" of="$mnt/a b/inner/deep/two" \
        bs=1M seek=1 conv=notrunc,fsync
    refused "Disk quota exceeded" preloaded dd if="$work/data" of="/capstan/a b/inner/deep/two" \
        bs=1M seek=1 conv=notrunc
    as_user $one cp "$work/data" "$mnt/a b/beside" && rm "$mnt/a b/beside" || fail "beside it"
}
is_full
refused "Disk quota exceeded" as_user $one "$capstan" put "$work/data" "/a b/one"
cmp "$work/data" "$mnt/a b/one" || fail "a refused put takes the old file"

# A user sees the full project, and its path also below a directory that cannot be listed.
holds "[q['bytes_limit'] for q in it['directories'] if q['refuses_writes']] == [2 << 20]" \
    as_user $one "$capstan" quota || fail "a user sees $(cat "$work/said")"
chmod 733 "$mnt/a b"
says "/a b/inner " as_user $one "$capstan" quota --directory "/a b/inner/deep" &&
    says "/a b/inner " as_user $one env -C "$mnt/a b/inner/deep" "$capstan" quota ||
    fail "a user sees $(cat "$work/said")"
chmod 777 "$mnt/a b"
refused "Disk quota exceeded" mv "$mnt/other/three" "$mnt/a b/inner"
refused "Disk quota exceeded" "$capstan" clone /other "/a b/inner/clone"
kill -9 "$(server_pid s1)" "$(server_pid s2)"
at_last no_keeper
cluster_up
is_full

# The remedy. The trash is free, and gives nothing back to a full project.
rm "$mnt/a b/inner/deep/two" || fail "rm"
refused "Disk quota exceeded" "$capstan" undelete "/a b/inner/deep/two"
quota scan
"$capstan" undelete "/a b/inner/deep/two" >/dev/null || fail "undelete"

# Scans come by themselves. A limit follows its directory, and ends with it.
"$capstan" upkeep --quota-every 1s >/dev/null || fail "upkeep"
mv "$mnt/a b/inner" "$mnt/moved" || fail "mv"
at_last holds "[(q['directory'], q['bytes_limit']) for q in it['directories'] if q['refuses_writes']] ==
               [('/moved', 2 << 20)]" "$capstan" quota
at_last says "Disk quota exceeded" "$capstan" put "$work/data" /moved/new
rm -r "$mnt/moved" || fail "rm -r"
at_last holds "[q['directory'] for q in it['directories']] == ['/a b']" "$capstan" quota

# A group's files refuse whoever writes them, and a set-group-id directory takes no new ones.
quota set --group $two --bytes 1M
refused "group has reached" as_user $one "$capstan" put "$work/data" /other/new
refused "Disk quota exceeded" as_user $one touch "$mnt/other/new"
refused "Disk quota exceeded" as_user $one fallocate -l 2M "$mnt/other/three"
as_user $one touch "$mnt/a b/mine" || fail "another group is refused"
for which in "" "--group $two"; do
    holds "[q['gid'] for q in it['groups']] == [$two]" as_user $one "$capstan" quota $which ||
        fail "a guest sees $(cat "$work/said")"
done
quota remove --group $two
at_last as_user $one touch "$mnt/other/new"

# A backup keeps the limits. A restored tree gets those of its directories.
has_limits() {
    holds "[(q.get('gid') or q['directory'], q['bytes_limit'], q['files_limit'])
            for q in it['groups'] + it['directories']] == [$1]" "$capstan" quota ||
        fail "not $1: $(cat "$work/said")"
}
quota set --group $two --files 50
gives 0 "" backup "$work/backup"
rm -r "$mnt/a b" || fail "rm -r"
quota remove --group $two
gives 0 "" backup --restore "$work/backup" "/a b"
has_limits "('/a b', 10 << 20, 100)"
quota set --directory "/a b" --files 200
gives 1 "quota of directory /a b: not restored" backup --restore "$work/backup"
has_limits "($two, 0, 50), ('/a b', 10 << 20, 200)"
gives 0 "" backup --restore --overwrite "$work/backup"
has_limits "($two, 0, 50), ('/a b', 10 << 20, 100)"
