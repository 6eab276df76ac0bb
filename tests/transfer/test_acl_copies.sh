#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Commands that copy keep ACLs, and inherit none that the source lacks. Where ACLs cannot be kept,
# nobody gains a right. getfacl and access(2) on a local tree give what is expected.
# shellcheck disable=SC2154 # the libraries set work, root and local
set -eu
. "$top_srcdir/tests/lib/common.sh"
own_mounts
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/auth/users.sh"
. "$top_srcdir/tests/posix/acl_lib.sh"

need_fuse
end_all() {
    umount "$work/ramfs" 2>/dev/null || :
    end_users
}
find_local end_all
umask 022
cluster_up --servers 2 --targets 2
"$capstan" upkeep --trash 1d || fail "no trash"
mnt=$work/mnt
mount_up "$mnt" --cache 0
cd "$local"

says() { # STATUS WORDS ARG...
    (set +e && gives "$@" >"$work/last") || fail "$(cat "$work/last")"
}

cap() {
    says 0 '' "$@"
}

# allowed DIR: print what a guest, a member of each group and a stranger may do there
allowed() {
    for user in 1001:1001 1001:0 1002:0 1003:9000 1004:1004; do
        for right in readable writable executable; do
            setpriv --reuid "${user%:*}" --regid "${user#*:}" --clear-groups env -C / \
                find "$1" -"$right" -printf "$user $right %P\n" 2>/dev/null || :
        done
    done | LC_ALL=C sort
}

# no_wider DIR [SOURCE]: it has the source's files, and gives nobody another right to them
no_wider() {
    diff -r -x fifo "${2:-$local/tree}" "$1" || fail "$1 has other files"
    allowed "${2:-$local/tree}" >"$work/allowed"
    allowed "$1" >"$work/gained"
    grep -q '1004 readable plain' "$work/gained" || fail "$1 is closed to all"
    [ -z "$(LC_ALL=C comm -13 "$work/allowed" "$work/gained" | tee /dev/stderr)" ] ||
        fail "$1 gives more rights"
}

# Every destination lies below a default ACL that would let a stranger in. sync copies no FIFO.
acl_tree tree || fail "the local tree"
cp -a tree files
rm files/fifo
mkdir out "$mnt/in" "$work/ramfs"
setfacl -m d:u:1004:rwx out "$mnt/in"
mount -t ramfs -o mode=755 capstan-test "$work/ramfs"

# --- cp and mv ------------------------------------------------------------------------
for option in -a -rp; do
    cap cp $option tree capstan:/in/cp$option
    same_rights tree "$mnt/in/cp$option"
    cap cp $option capstan:/in/cp$option capstan:/in/again$option
    same_rights tree "$mnt/in/again$option"
    cap cp $option capstan:/in/cp$option out/cp$option
    same_rights tree out/cp$option
    says 0 'guest: warning: the access ACL is not kept' \
        cp $option capstan:/in/cp$option "$work/ramfs/cp$option"
    no_wider "$work/ramfs/cp$option"
done
cap cp -a tree capstan:/t
cap cp -a tree capstan:/f
cap rm /f/fifo

# Over existing names, -p gives the source's ACLs or none. Without it, each file keeps its own.
setfacl -R -m u:1004:rwx "$mnt/in/again-a"
cap cp -rp tree/. capstan:/in/again-a
same_rights tree "$mnt/in/again-a"
cp -r files bare
setfacl -R -b bare
cap cp -r bare/. capstan:/in/again-a
same_rights tree "$mnt/in/again-a"
cap cp -r bare capstan:/bare
cap cp -r capstan:/bare/. out/cp-a
same_rights tree out/cp-a

# An ACL that is too long for the cluster leaves the file to its owner.
echo long >long
setfacl -m "$(seq -s , -f u:%g:r 2000 2200),u:1001:-" long
says 0 'more than 128 entries' cp -p long capstan:/in/long
[ "$(stat -c %a "$mnt/in/long")" = 600 ] || fail "long: $(getfacl "$mnt/in/long")"
echo "ok: cp"

# --- sync and import --------------------------------------------------------------------
cap sync files capstan:/synced
same_rights files "$mnt/synced"
cap sync capstan:/f synced
same_rights files synced
cap import --no-mover "$local/files" /imported
same_rights files "$mnt/imported"
says 0 'guest: warning: the access ACL is not kept' sync capstan:/f "$work/ramfs/synced"
no_wider "$work/ramfs/synced"

# A changed file gets its source's ACL, or loses the one that it had.
cp -a files changed
cap sync changed capstan:/changed
cap sync capstan:/changed back
setfacl -b changed/guest changed/large changed/project/after
setfacl -m u:1002:r changed/plain changed/barred
for name in guest large project/after plain barred; do echo more >>changed/$name; done
cap sync changed capstan:/changed
same_rights changed "$mnt/changed"
cap sync capstan:/changed back
same_rights changed back

# Rights that are taken away alone leave the copies too.
echo lent | tee changed/lent >changed/taken
setfacl -m u:1002:r,g::-,o::- changed/lent changed/taken
setfacl -m u:1003:r changed/lent
cap sync changed capstan:/changed
cap sync capstan:/changed back
sleep 0.05 # a tick of the kernel's clock
setfacl -x u:1002 changed/lent
setfacl -b changed/taken
setfacl -m u:1001:- changed/plain
cap sync changed capstan:/changed
cap sync capstan:/changed back
allowed "$local/changed" >"$work/allowed"
for copy in "$mnt/changed" "$local/back"; do
    [ -z "$(allowed "$copy" | LC_ALL=C comm -13 "$work/allowed" - | tee /dev/stderr)" ] ||
        fail "$copy has kept rights"
done

# A job takes rights from an earlier result, of which it has read only a part.
mkdir results "$work/home"
head -c 40M /dev/urandom | tee results/by-acl results/by-mode >result
touch -d 2001-01-01 results/*
HOME=$work/home "$capstan" run --scratch "$work/scratch" --mount m --out results=/r sh -ec "
    cmp -n 1 m/r/by-acl m/r/by-mode
    setfacl -m u:1001:- m/r/by-acl
    chmod 600 m/r/by-mode
    '$capstan' commit /r
    timeout 100 sh -c 'until getfacl -n results/by-acl | grep -q 1001:--- &&
        stat -c %a results/by-mode | grep -q 600; do sleep 0.1; done'
    cmp result m/r/by-acl
    cmp result m/r/by-mode" || fail "the job"

# A colleague's edit has no record, since the editor has renamed it into place.
echo edited >"$mnt/changed/next"
chown 1001 "$mnt/changed/next"
touch -d 2001-01-01 "$mnt/changed/next"
mv "$mnt/changed/next" "$mnt/changed/plain"
says 1 'plain: conflict' sync changed capstan:/changed

# Files without an ACL inherit the destination's own default ACL, as any new file does.
cap sync files capstan:/in/synced
getfacl -pn "$mnt/in/synced/plain" | grep -q '^user:1004' || fail "sync inherits nothing"
same_rights files/project "$mnt/in/synced/project"
echo "ok: sync"

# --- backups ------------------------------------------------------------------------------
cap backup "$local/backup" /t
cap backup --compare "$local/backup"
for _ in new repeated; do
    cap backup --restore --to /in/restored "$local/backup"
    same_rights tree "$mnt/in/restored/t"
done
rm "$mnt/in/restored/t/project/before" "$mnt/in/restored/t/guest"
cap backup --restore --to /in/restored "$local/backup"
same_rights tree "$mnt/in/restored/t"
cap backup --compare --to /in/restored "$local/backup"
setfacl -m u:1004:r "$mnt/in/restored/t/guest"
says 1 'guest: has other extended attributes or ACLs' \
    backup --compare --to /in/restored "$local/backup"
says 1 'guest: not restored: it has another ACL' backup --restore --to /in/restored "$local/backup"
cap backup --restore --overwrite --to /in/restored "$local/backup" /t/guest
same_rights tree "$mnt/in/restored/t"

# A directory is refused if its ACL, or the lack of one, gives more than the saved one.
guests=$mnt/in/restored/t/guests
rm "$guests/open"
setfacl --set u::rwx,g::rx,o::- "$guests"
says 1 'mode 0700); give it that owner and mode, or' backup --restore --to /in/restored "$local/backup"
setfacl --set u::rwx,u:1004:rx,g::-,o::- "$guests"
says 1 'mode and no ACL' backup --restore --to /in/restored "$local/backup"
[ ! -e "$guests/open" ] || fail "restored into a wider directory"
setfacl -b "$guests"
chmod 700 "$guests"
cap backup --restore --to /in/restored "$local/backup"
[ -e "$guests/open" ] || fail "the advice does not help"

# A change of an ACL alone is in the next run. A default ACL may deny the owner a right.
cap cp -a tree capstan:/u
cap backup "$local/second" /u
setfacl -x u:1001 "$mnt/u/guest" "$mnt/u/guests"
cap backup "$local/second" /u
mkdir "$mnt/strict"
setfacl -d --set u::rx,g::-,o::- "$mnt/strict"
cap backup --restore --to /strict/r "$local/second"
same_rights "$mnt/u" "$mnt/strict/r/u"

# Names come back below narrower rights, and not below wider ones.
mkdir "$mnt/team"
saved=u::rwx,u:1001:rx,u:1002:-,g::rwx,g:9000:rx,o::-
setfacl --set $saved "$mnt/team"
echo result >"$mnt/team/f"
cap backup "$local/team" /team
while read -r status change; do
    setfacl --set $saved "$mnt/team"
    echo result >"$mnt/team/f"
    rm -r "$mnt/team"
    mkdir "$mnt/team"
    setfacl --set $saved $change "$mnt/team"
    for way in "undelete /team" "backup --restore $local/team /team/f"; do
        says "$status" '' $way
        rm "$mnt/team/f" 2>/dev/null && found=0 || found=1
        [ $found = "$status" ] || fail "$way, after setfacl $change"
    done
done <<END
0 -x u:1001
0 -x g:9000
0 -m m::rx
0 -m u:1001:x,u:1003:-
0 -m d:u:1001:r
1 -x u:1002
1 -m u:1001:rwx
1 -m g:9001:x
1 -m o::x
END
echo "ok: backup"

# --- the trash, clones and archives -------------------------------------------------------
cap rm -r /in/cp-a
cap undelete /in/cp-a
same_rights tree "$mnt/in/cp-a"

cap clone /t /in/clone
same_rights tree "$mnt/in/clone"
cap unseal /in/clone/guest /in/clone/plain /in/clone/read_only /in/clone/project/before
cap put bare/masked /in/clone/masked
same_rights tree "$mnt/in/clone"
cap clone --read-only /t /in/frozen
cp -a tree frozen
find frozen -type d -exec chmod a-w {} +
same_rights frozen "$mnt/in/frozen"

mkdir archive
cap tier archive --no-mover --to "$local/archive" /f
cap import --no-mover "$local/archive" /in/back
same_rights files "$mnt/in/back/f"
for object in archive/*/f/guest.* archive/*/f/guests; do
    stat -c %a "$object" | grep -q 00 || fail "$(ls -ld "$object")"
done
echo "ok: trash, clones, archives"

# --- a manifest shows names only to those who may list them -----------------------------
shows() { # REPOSITORY USERS: these of a guest, a member of group 9000 and a stranger
    found=$(for user in 1001:1001 1003:9000 1004:1004; do
        for file in $(grep -rl patient "$1"); do
            setpriv --reuid "${user%:*}" --regid "${user#*:}" --clear-groups env -C / \
                grep -qs patient "$local/$file" && echo "${user%:*}"
        done || :
    done | uniq | xargs)
    [ "$found" = "$2" ] || fail "$1 shows the name to '$found', not '$2': $(getfacl -R "$1")"
}
commit() { # NAME
    mkdir -p "$1/.capstan-commits"
    cap sync "capstan:/$1" "$1"
}
for row in '755 0 1001 1003 1004' '700 0' '711 0' '750 0' '750 9000'; do
    # shellcheck disable=SC2086 # the row's words
    set -- $row
    name=names-$1-$2
    mkdir -p "$mnt/$name/a/b" "$name-archive"
    : >"$mnt/$name/a/b/patient"
    chgrp "$2" "$mnt/$name/a" && chmod "$1" "$mnt/$name/a"
    shift 2
    commit "$name"
    shows "$name" "$*"
    cap tier archive --no-mover --to "$name-archive" "/$name"
    [ "$name" != names-750-9000 ] || set -- 1003
    shows "$name-archive" "$*"
done
# A removed name stays in the manifest.
rm -r "$mnt/names-700-0/a"
: >"$mnt/names-700-0/public"
commit names-700-0
shows names-700-0 ''

# A team shares its manifests, by a group or by an ACL.
mkdir -m 2750 by-group
chgrp 9000 by-group
mkdir -m 750 by-acl
setfacl -m u:1001:rx,d:u:1001:rx by-acl
for name in by-group by-acl; do
    mkdir -p "$mnt/$name/a"
    : >"$mnt/$name/a/patient"
    chmod 750 "$mnt/$name/a"
    commit $name
done
shows by-group 1003
shows by-acl 1001
echo "ok: manifests"
