#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan backup by an ordinary user, in a cluster that knows its users.
set -eu
. "$top_srcdir/tests/auth/users.sh"

munge_up
mkdir -p "$work/tree/own/closed" "$work/tree/secret" "$work/mine"
for name in own/closed/file secret/file shared private; do echo $name >"$work/tree/$name"; done
head -c 3000000 /dev/urandom >"$work/tree/own/large"
chown $one "$work/mine"
gives 0 '' put -r "$work/tree" /t
gives 0 '' mkdir /home
gives 0 '' chown -R $one /t/own /home
gives 0 '' chmod 500 /t/own/closed
gives 0 '' chmod 4755 /t/shared
gives 0 '' chmod 700 /t/secret /t/private

mine() {
    as_user $one env TMPDIR="$work/mine" "$capstan" backup "$work/mine/repo" "$@"
}

mine /t/own || fail "a backup of the user's own files"
mine /t/own | grep '0 copied (0 B), 2 unchanged' || fail "files were copied again"
[ "$(counter tree_backup_begun)" = 0 ] || fail "a user's backup counts for the cluster"

# An incomplete run names what it lacks, and displaces no other.
for round in first second; do
    refused '/t/secret: Permission denied' mine --keep 1 /t
    grep -q '/t/private: Permission denied' "$work/said" || fail "$round: $(cat "$work/said")"
done
[ "$(mine --list | grep -c incomplete)" = 2 ] || fail "$(mine --list)"
refused 'is incomplete' mine --restore --manifest last --to /home/back
grep -q '3 restored.* 1 changing, 0 failed' "$work/said" || fail "$(cat "$work/said")"
gives 0 'own/closed/file' get /home/back/t/own/closed/file -
gives 0 '"mode": "0500"' stat --json /home/back/t/own/closed
gives 0 '"mode": "0755"' stat --json /home/back/t/shared
"$capstan" get /home/back/t/own/large - | cmp - "$work/tree/own/large" || fail "large differs"
refused 'Permission denied' mine --restore --manifest last --to /back

# A user who cannot give a file its group does not give that group's rights to another.
gives 0 '' mkdir /home/g
gives 0 '' put "$work/tree/shared" /home/g/file
gives 0 '' chown $one:$two /home/g/file
gives 0 '' chmod 664 /home/g/file
mine /home/g && mine --restore --to /home/group /home/g || fail "a file of another group"
gives 0 '"mode": "0644"' stat --json /home/group/home/g/file
gives 0 '' rm -r /home/g /home/group

# Root's repository is closed to others.
gives 0 '8 copied' backup "$work/all"
refused 'Permission denied' as_user $one "$capstan" backup --list "$work/all"

# A full repository names the way out, which needs no room.
unshare -m true 2>/dev/null ||
    { echo "left out: a full repository, whose mount needs CAP_SYS_ADMIN"; exit 0; }
mkdir "$work/disk"
# shellcheck disable=SC2016
unshare -m sh -exc 'capstan=$1 work=$2
    mount -t tmpfs -o size=8m capstan-test "$work/disk"
    renew() { "$capstan" put "$work/tree/own/large" /t/own/large; }
    for run in 1 2; do renew; "$capstan" backup "$work/disk" /t/own; done
    renew
    "$capstan" backup --keep 1 "$work/disk" /t/own 2>&1 | grep -e "--prune --keep N"
    ! cat /dev/zero >"$work/disk/rest"
    "$capstan" backup --prune --keep 1 "$work/disk"
    rm "$work/disk/rest"
    "$capstan" backup "$work/disk" /t/own' sh "$capstan" "$work" || fail "a full repository"
