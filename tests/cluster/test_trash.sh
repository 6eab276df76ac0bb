# SPDX-License-Identifier: BSD-3-Clause
# The trash on a cluster that knows its users: the commands and their remedies, what users see,
# a mount on which a removed directory or file is open, and a disk that fills.
. "$top_srcdir/tests/auth/users.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
# shellcheck source=tests/lib/example.sh
. "$top_srcdir/tests/lib/example.sh"
need_fuse
[ "$(df --output=pcent "$work" | tr -dc 0-9)" -lt 88 ] || skip "no trash stays on a disk this full"

end_all() {
    umount -l "$root/s1/t1"
    exec 6<&- 7<&-
    end_users
}
mkdir -p "$root/s1/t1"
mount -t tmpfs -o size=240m capstan-test "$root/s1/t1" || skip "no file system can be mounted here"
trap end_all EXIT
munge_up --servers 2 --targets 1 --stripe-size 65536
mnt=$work/mnt
mount_up "$mnt"
install -d -o $one -g $one -m 755 "$mnt/runs" || fail "mkdir"
head -c 300000 /dev/urandom >"$work/data"
chmod 644 "$work/data"
# typed USER WORDS LINE: the line succeeds in the mount, and says the words
typed() {
    as_user "$1" env capstan="$(realpath "$capstan")" data="$work/data" sh -ec \
        "capstan() { \"\$capstan\" \"\$@\"; }; sudo() { \"\$@\"; }; cd '$mnt'; $3" \
        >"$work/said" 2>&1 </dev/null || fail "$3: $(cat "$work/said")"
    [ -z "$2" ] || grep -qF -- "$2" "$work/said" || fail "$3 says: $(cat "$work/said")"
}

# It is off until an administrator turns it on.
typed $one "trash: off" 'cp "$data" runs/early; rm runs/early; capstan status'
refused "the trash is off" as_user $one "$capstan" undelete /runs/early
refused "'admins'" as_user $one "$capstan" upkeep --trash 3d
gives 0 "trash: keeps 3d" upkeep --trash 3d
refused "only one of" "$capstan" undelete --list --purge /runs
refused "is no ID" "$capstan" undelete --id 12x /runs
refused "a path is empty" "$capstan" undelete --purge ""
for path in . runs capstan:; do
    refused "beginning with /" "$capstan" undelete --purge $path
    refused "beginning with /" "$capstan" undelete --to $path /runs
done
refused "needs a unit" "$capstan" upkeep --trash 3
gives 0 "trash: keeps 3d" upkeep
refused "does not exist, and the trash has nothing" "$capstan" undelete /runs/never
refused "/no: No such file" "$capstan" undelete --to /no/where /runs

# The commands of doc/trash.md, while the removed directory stays open.
typed $one "" 'mkdir -m 700 runs/7; cp "$data" runs/7/log
    for i in 1 2 3; do echo $i >runs/7/new; mv runs/7/new runs/7/ckpt; done'
exec 6<"$mnt/runs/7"
typed $one "" 'rm -r runs/7'
at_last holds "(it['trash']['files'], it['trash']['bytes'] >> 15) == (4, 9)" "$capstan" df
typed $two "in 4 files, back to 20" 'capstan df'
holds "it['trash']['back_to'] and not it['trash']['is_cut_for_room']" "$capstan" status ||
    fail "status: $(cat "$work/said")"
holds "it['names'] == []" as_user $two "$capstan" undelete --list / || fail "$two sees $(cat "$work/said")"
refused "that you may see" as_user $two "$capstan" undelete /runs/7/log
holds "[(n['path'][7:], n['size'], n['is_replaced'], n['removed_by']) for n in it['names']] ==
       [('', 0, False, $one), ('/ckpt', 2, False, $one)] + 2 * [('/ckpt', 2, True, $one)] +
       [('/log', 300000, False, $one)]" as_user $one "$capstan" undelete --list /runs ||
    fail "--list: $(cat "$work/said")"
typed $one "3 restored" "$(example doc/trash.md "Restoring" 1)"
typed $one "" 'cmp "$data" runs/7/log; grep -x 3 runs/7/ckpt; touch runs/7/more'
exec 6<&-
typed $one "--list shows any other versions" 'capstan undelete /runs/7'
refused "restore it elsewhere with --to" as_user $one "$capstan" undelete /runs/7/ckpt
id=$(as_user $one "$capstan" undelete --list /runs/7/ckpt | awk 'END { print $6 }')
typed $one "1 restored" "$(example doc/trash.md "Versions" 1 | sed "s/--id [0-9a-f]*/--id $id/")"
typed $one "" 'grep -x 1 runs/old/ckpt'
typed $one "purged" "$(example doc/trash.md "Space" 1)"
holds "it['names'] == []" "$capstan" undelete --list / || fail "not purged: $(cat "$work/said")"

# Removed names move with their directory.
typed $one "" 'mkdir runs/a; echo kept >runs/a/file; rm runs/a/file; mv runs/a runs/b'
refused "present names of renamed directories" "$capstan" undelete /runs/a/file
typed $one "kept" 'capstan undelete /runs/b/file; cat runs/b/file'

# A link that a user has put in the way leads root nowhere.
typed $one "" 'mkdir runs/8; cp "$data" runs/8/passwd; rm -r runs/8; ln -s / runs/8'
refused "/runs/8: exists" "$capstan" undelete /runs/8
refused "follows no symbolic link" "$capstan" undelete --to /runs/8 /runs/8/passwd
[ ! -e "$mnt/passwd" ] || fail "the link was followed"
typed 0 "2 restored" 'capstan undelete --to /found /runs/8; cmp "$data" found/8/passwd'

# A file that is open outlives a purge.
cp "$work/data" "$mnt/open"
exec 7<"$mnt/open"
rm "$mnt/open"
gives 0 "1 purged" undelete --purge /open
cmp - "$work/data" <&7 || fail "the open file"
exec 7<&-

# Three times the small disk's size is written and removed, and nothing fails.
head -c 40000000 /dev/urandom >"$work/large"
for i in $(seq 36); do
    { "$capstan" put "$work/large" "/large$i" && "$capstan" rm "/large$i"; } || fail "file $i"
done
at_last says "older files went for lack of room" "$capstan" df
refused "it has left the trash" "$capstan" undelete /large1
gives 0 "1 restored" undelete /large36
"$capstan" get /large36 - | cmp - "$work/large" || fail "the newest file"

# Turned off, it keeps what it has. A shorter time applies to that too.
"$capstan" rm /large36
gives 0 "trash: off" upkeep --trash 0
typed 0 "/large36" 'rm runs/7/log; capstan undelete --list /'
! grep -q /runs/7/log "$work/said" || fail "kept while the trash is off"
gives 0 "" upkeep --trash 1s
at_last holds "(it['trash']['files'], it['trash']['bytes']) == (0, 0)" "$capstan" df
gives 0 "" fsck
