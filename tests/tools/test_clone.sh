#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan clone and unseal, and the commands that replace sealed files.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"

umask 022
chmod 755 "$work"
cluster_up --servers 2 --auth none --stripe-size 65536
tree=$work/tree
mkdir -p "$tree/a/b" "$tree/empty dir" "$tree/private"
head -c 9000001 /dev/urandom >"$tree/a/big"
: >"$tree/a/none"
for i in $(seq 5); do echo "$i" >"$tree/a/b/f$i"; done
chmod 700 "$tree/private" "$tree/a/b/f1"
ln -s a/big "$tree/link"
ln -s nowhere "$tree/dangling"
syncs '9 0 0' "$tree" capstan:/v0

# field PATH NAME: of `capstan stat`
field() {
    cap stat --json "$1" | awk -F '[":, ]+' -v name="$2" '$2 == name { print $3 }'
}

# holds PATH DIR: the same names, bytes and times
holds() {
    rm -rf "$work/out"
    cap sync "capstan:$1" "$work/out" >/dev/null
    same "$2" "$work/out"
}

is_shared() {
    [ "$(field "$1" ino)" = "$(field "$2" ino)" ]
}

has_litter() {
    cap find "$1" -maxdepth 1 >"$work/names"
    grep -qF /.capstan- "$work/names"
}

# --- a version costs no data ------------------------------------------------------
received=$(counter bytes_received)
cap clone /v0 capstan:/v1/ >"$work/said"
said 'sealed in both; `capstan unseal`'
[ "$(counter bytes_received)" = "$received" ] || fail "a clone moved data"
[ -n "$(field /v1/a/big ino)" ] && is_shared /v0/a/big /v1/a/big || fail "not shared"
[ "$(field /v1/private mode)" = "$(field /v0/private mode)" ] || fail "a mode was lost"
holds /v1 "$tree"
cap clone /v1/link /single >/dev/null
is_shared /single /v0/a/big || fail "a file, by a link"
cap clone -j 1 /v1 /v1/a/inside >/dev/null
holds /v1/a/inside "$tree"
cap rm -r /v1/a/inside
cap cp -r capstan:/v0/a/b capstan:/v1/a
is_shared /v0/a/b/f1 /v1/a/b/f1 || fail "cp between versions"

refuses 1 '/v1: File exists' clone /v0 /v1
refuses 1 'File exists' clone /v0 /
refuses 1 'No such file' clone /missing /v2
refuses 1 'No such file' clone /v0 /no/parent
refuses 2 'operand' clone /v0

# --- directories whose inode a rename has left on another target ------------------
cap mkdir /moved
for i in $(seq 12); do
    cap mkdir /moved/new
    cap mv /moved/new "/moved/$i"
done
cap chmod -R g+w /moved
cap clone /moved /moved-1 >/dev/null
for path in /moved /moved-1; do
    [ "$(cap ls -l $path | grep -c ^drwxrwxr-x)" = 12 ] || fail "$(cap ls -l $path)"
done
[ -z "$(cap find /moved -mtime +1)" ] || fail "find sees old directories"
cap get -r /moved "$work/got"
cap sync capstan:/moved "$work/synced" >/dev/null
[ -z "$(find "$work/got" "$work/synced" ! -perm -755)" ] || fail "copies lost their modes"
refuses 2 'capstan mount' pack capstan:/moved "$work/packed"

# --- replacing a file leaves the other version alone ------------------------------
cp -a "$tree" "$work/changed"
echo put >"$work/changed/a/b/f1"
echo put >"$work/changed/a/big"
cap put "$work/changed/a/b/f1" /v1/a/b/f1
cap put "$work/changed/a/big" /v1/link
[ "$(field /v1/a/b/f1 mode)" = "$(field /v0/a/b/f1 mode)" ] || fail "put changed a mode"
cap cp capstan:/v1/a/b/f1 capstan:/v1/a/b/f2
[ "$(cap get /v1/a/b/f1 -; cap get /v1/a/b/f2 -; cap get /v1/a/big -)" = \
    "$(printf 'put\nput\nput')" ] || fail "put and cp"
echo sync >"$work/changed/a/b/f3"
cap sync --overwrite "$work/changed" capstan:/v1 >/dev/null
holds /v1 "$work/changed"
holds /v0 "$tree"

cap pack --format raw "$tree/a/b" capstan:/set >/dev/null
cap sync capstan:/set "$work/set" >/dev/null
cap clone /set /set-1 >/dev/null
cap index --record-size 2 capstan:/set >/dev/null
! is_shared /set/index /set-1/index || fail "index"
cap pack --format raw "$work/changed/a/b" capstan:/set >/dev/null
holds /set-1 "$work/set"

# --- unseal -----------------------------------------------------------------------
cap clone /v0 /v2 >/dev/null
cap unseal /v2/link capstan:/v2/a/none
! is_shared /v0/a/big /v2/a/big && ! is_shared /v0/a/none /v2/a/none || fail "unseal"
inode=$(field /v2/a/big ino)
refuses 1 'is a directory; -r' unseal /v2
refuses 1 'No such file' unseal /v2/dangling
cap unseal -r /v2
[ "$(field /v2/a/big ino)" = "$inode" ] || fail "a writable file was copied"
! is_shared /v0/a/b/f1 /v2/a/b/f1 || fail "unseal -r"
[ "$(field /v2/a/b/f1 mode)" = "$(field /v0/a/b/f1 mode)" ] || fail "unseal changed a mode"
holds /v2 "$tree"
others=
for i in 1 2 3; do
    cap unseal /single &
    others="$others $!"
done
for pid in $others; do wait "$pid" || fail "several unseal at once"; done
cap get /single - | cmp - "$tree/a/big" || fail "several unseal at once: bytes"

# --- a clone that is killed, and one that is overtaken ----------------------------
mkdir "$work/many"
(cd "$work/many" && seq 150 | xargs touch)
cap put -r "$work/many" /many
# stopped DEST: a clone that has begun and is not near its end. It may be too quick.
stopped() {
    for _ in $(seq 50); do
        "$capstan" clone -j 1 --read-only /many "$1" >"$work/said" 2>&1 &
        background=$!
        while kill -STOP "$background" 2>/dev/null && ! has_litter / &&
            ! "$capstan" stat "$1" >/dev/null 2>&1; do
            kill -CONT "$background"
            sleep 0.005
        done
        ! has_litter / || [ "$(cap find / -path '/.capstan-*' | wc -l)" -gt 140 ] || return 0
        kill -CONT "$background" 2>/dev/null || :
        wait "$background" || fail "clone: $(cat "$work/said")"
        cap mv "$1" "$1-$background"
    done
    fail "no clone could be stopped"
}
stopped /killed
kill -9 "$background"
wait "$background" || :
cap clone /many /killed >/dev/null
! has_litter / || fail "litter of a killed clone"
stopped /overtaken
cap clone /many /overtaken >/dev/null
kill -CONT "$background"
! wait "$background" || fail "two clones made one directory"
background=
for name in killed overtaken; do
    [ "$(cap ls /$name | wc -l)" = 150 ] || fail "files are missing in /$name"
done
! has_litter / || fail "litter of an overtaken clone"

# --- --read-only, and other people's files ----------------------------------------
if [ "$(id -u)" = 0 ] && setpriv --reuid 52000 "$capstan" --version >/dev/null 2>&1; then
    chmod a+x "$root"
    chmod a+r "$root/cluster.yaml"
    cap mkdir /home /theirs
    cap chown 52000:52000 /home
    cap put "$tree/a/b/f2" /theirs/file
    printf '#!/bin/sh\nexec setpriv --reuid 52000 --regid 52000 --clear-groups "%s" "$@"\n' \
        "$capstan" >"$work/user"
    chmod +x "$work/user"
    admin=$capstan capstan=$work/user
    refuses 1 '/theirs/file: only its owner, user 0, can seal it' \
        clone --read-only /theirs /home/v
    refuses 1 'Permission denied' clone --read-only /v0 /home/v
    [ "$(cap find /home)" = /home ] || fail "a failed clone left something"
    "$admin" clone /theirs /theirs-1 >/dev/null
    cap clone /theirs /home/v >/dev/null
    refuses 1 'Permission denied' put "$tree/a/b/f3" /home/v/file
    refuses 1 'no copy can be made in its directory' unseal /theirs/file
    [ "$(cap get /home/v/file -)" = 2 ] || fail "a refused put changed the file"
    cap unseal /home/v/file
    cap put "$tree/a/b/f3" /home/v/file
    cap clone --read-only /home/v /home/frozen >/dev/null
    refuses 1 'Permission denied' put "$tree/a/b/f4" /home/frozen/file
    refuses 1 'Permission denied' rm -r /home/frozen
    cap find /home/frozen -type d -print0 | xargs -0 "$capstan" chmod u+w
    cap rm -r /home/frozen
    capstan=$admin
else
    echo "left out: other users, who need root and access to the build"
fi
cap clone --read-only /v0 /frozen >/dev/null
[ "$(field /frozen mode) $(field /frozen/private mode)" = '0555 0500' ] || fail "--read-only"
cap fsck >/dev/null
