#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan import, tier and mover against a directory.
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"
trap 'for mounted in $mounts; do "$capstan" umount "$mounted" || :; done; sync_end' EXIT

repo=$work/repo
make_source "$repo"
cluster_up --servers 2

refuses 1 'No such file' import "$work/typo" /data
refuses 1 'a repository is' import capstan:/data "$repo"
refuses 2 'not be above' import --high 50 --low 60 "$repo" /data
refuses 2 'not one of' tier melt /data
refuses 2 'archive needs it' tier archive /data
refuses 0 'import big' import --dry-run "$repo" /data
refuses 1 'No such file' ls /data

# --- names at once, bytes once ----------------------------------------------------
imports '4 0 0' "$repo" capstan:/data
mover=$(mover_pid)
imports '0 4 0' "$repo/" /data
[ "$(mover_pid)" = "$mover" ] || fail "a repeated import has replaced the mover"
must_be absent /data/big
syncs '0 4 0' "$repo" capstan:/data
[ "$(counter bytes_fetched)" = 0 ] || fail "names alone have fetched bytes"

readers=
if [ -r /dev/fuse ] && [ -w /dev/fuse ]; then
    mount_up "$work/mnt"
    for _ in 1 2 3; do
        cmp "$work/mnt/data/big" "$repo/big" &
        readers="$readers $!"
    done
else
    echo "left out: a mount, without /dev/fuse"
fi
mpi 4 "$top_builddir/tests/cluster/read_shared" capstan:/data/big $big 1 ||
    fail "ranks cannot read an imported file"
for reader in $readers; do wait "$reader" || fail "the mount has other bytes"; done
[ "$(counter bytes_fetched)" = $big ] || fail "not fetched once"
must_be absent /data/small

cap down --root "$root"
has_ended "$mover" || fail "down has left the mover"
cluster_up
reads /data/small "$repo/small"
reads /data/big "$repo/big"

# --- a source that changes --------------------------------------------------------
echo SMALL >"$repo/small"
touch -d 2001-02-03 "$repo/small"
refuses 1 'may be its only copy' tier release /data/small
[ "$(cap get /data/small -)" = small ] || fail "the fetched version is lost"
cap tier release --force /data/small
refuses 1 'small: has changed; `capstan import` again' get /data/small -
refuses 0 'small: has changed' status
cap rm /data/empty
echo mine | cap put - /data/empty
imports '1 2 1' "$repo" /data
reads /data/small "$repo/small"
[ "$(cap get /data/empty -)" = mine ] || fail "import has replaced a file of the cluster"
ln -s small "$repo/link"
cap put "$repo/big" /data/link
refuses 1 'move or remove it' import --delete "$repo" /data
cap rm /data/link
imports '1 3 1' "$repo" /data
reads /data/link "$repo/small"
rm "$repo/link"
cap rm /data/link

# The same file behind a symbolic link, outside the repository
mv "$repo/a b" "$work/outside"
ln -s ../outside "$repo/a b"
refuses 1 'a symbolic link' get '/data/a b/é+1' -
rm "$repo/a b"
refuses 1 'is gone' get '/data/a b/é+1' -
mv "$work/outside" "$repo/a b"
reads '/data/a b/é+1' "$repo/a b/é+1"

# --- pins, and a fetch for which there is no room -----------------------------------
cap tier pin /data/big
refuses 1 'capstan tier unpin' tier release /data/big
refuses 0 '2 released' tier release /data
cap mover --background --space 3 "$repo"
refuses 1 '--space SIZE' tier fetch /data/small
cap mover --background --space $big "$repo"
refuses 1 'nothing can be released' tier fetch /data/small
reads /data/small "$repo/small"
must_be absent /data/small
refuses 0 '"is_pinned": true' tier status --json /data
cap tier unpin /data
cap tier fetch /data/small
must_be absent /data/big

# --- by age: an unread file stays while a later one goes --------------------------
cap mover --background --release-after 1 "$repo"
refuses 0 '1 fetched' tier fetch /data/big
reads '/data/a b/é+1' "$repo/a b/é+1"
soon is absent '/data/a b/é+1'
must_be unread /data/big
reads /data/big "$repo/big"
soon is absent /data/big
cap mover --stop "$repo"
refuses 1 'has no mover' mover --stop "$repo"

# A cluster that is not one of this user's `up`
cp "$root/cluster.yaml" "$root/secret" "$work"
imports '4 0 0' --cluster "$work/cluster.yaml" "$repo" /site
watcher=$(cat "$work"/.capstan/movers/*/mover-*.pid)
reads /site/small "$repo/small"
cap mover --cluster "$work/cluster.yaml" --stop "$repo"
has_ended "$watcher" || fail "--stop has left the mover"
watcher=

# --- a sync back to the source ------------------------------------------------------
rl=$work/rl
mkdir -p "$rl/sub"
echo zero >"$rl/ck.0"
echo one >"$rl/ck.1"
echo deep >"$rl/sub/deep"
imports '3 0 0' --no-mover "$rl" /rl
cap clone --read-only /rl /rl-1 >/dev/null
cap rm /rl/sub/deep
cap put "$rl/ck.0" /rl/sub/other
refuses 1 'deep: kept, for it is the only copy' sync --delete capstan:/rl/sub "$rl/sub"
cap rm /rl/sub/other
rm "$rl/sub/other"
cap mover --background "$rl"
cap mv /rl/ck.1 /rl/ck.2
cap mv /rl/ck.0 /rl/ck.1
syncs '2 0 2' -j 1 --delete capstan:/rl "$rl"
[ "$(cat "$rl/ck.1" "$rl/ck.2"; cap get /rl-1/sub/deep -)" = "$(printf 'zero\none\ndeep')" ] ||
    fail "a sync has destroyed an origin"
must_be 'present  -' /rl/ck.2
cap mover --stop "$rl"

# --- what import deletes, cannot read, and cannot follow ----------------------------
mkdir "$rl/old" "$rl/locked"
echo old | tee "$rl/old/file" "$rl/sub/file" >"$rl/link"
imports '5 0 0' --no-mover "$rl" /mixed
imports '4 0 0' --no-mover "$repo" /mixed/nested
echo mine | cap put - /mixed/sub/mine
rm -r "$rl/old" "$rl/sub" "$rl/link"
echo new >"$rl/new"
chmod 0 "$rl/locked"
limited=
[ "$(id -u)" != 0 ] || limited='setpriv --inh-caps -all --bounding-set -all'
if $limited true && ! $limited ls "$rl/locked" 2>/dev/null; then
    ! $limited "$capstan" import --no-mover --delete "$rl" /mixed >"$work/said" 2>&1 ||
        fail "an import that is not whole has succeeded"
    said 'locked: Permission denied'
    must_be absent /mixed/new
    must_be absent /mixed/old/file
fi
chmod 700 "$rl/locked"
ln -s new "$rl/link"
refuses 1 '--delete replaces it' import --no-mover "$rl" /mixed
refuses 0 '3 deleted' import --no-mover --delete "$rl" /mixed
must_be writable /mixed/sub/mine
must_be absent /mixed/nested/big
ln -s ../new "$rl/locked/up"
refuses 0 '1 symbolic links point outside' import --no-mover "$rl/locked" /snapshot
cap put -r "$rl/locked" /followed
reads /followed/up "$rl/new"
cap import --no-mover "$rl" /mixed >"$work/said" 2>&1
! grep outside "$work/said" || fail "a warning of links that stay inside"
cap stat /mixed/locked/up >/dev/null

# --- archives ---------------------------------------------------------------------
syncs '4 0 0' "$repo" capstan:/run
refuses 1 'capstan tier archive' tier release /run/big
refuses 1 'Not a directory' tier archive --to "$repo/small" /run
must_be writable /run/big
mkdir "$work/archive"
refuses 0 '0 archived' tier archive --older 1d --to "$work/archive" /run/big
refuses 0 'dry run: 4 archived' tier archive -n --to "$work/archive" /run
refuses 0 '1 archived' tier archive --to "$work/archive" /run/big
refuses 0 '1 unchanged' tier archive --to "$work/archive" /run/big
stored=$(echo "$work"/archive/*/run/big.*)
cmp "$stored" "$repo/big" || fail "the archive has other bytes"

cap put "$repo/small" "$(printf '/caf\351')"
refuses 0 '1 archived' tier archive --to "$work/archive" "$(printf '/caf\351')"
cmp "$work"/archive/*/caf_.* "$repo/small" || fail "a key that is not UTF-8"

rm "$stored"
refuses 1 'capstan tier archive' tier release /run/big
refuses 0 '1 archived' tier archive --to "$work/archive" /run/big

# Damage that keeps the time, and all but the first that keeps the size too. The damaged
# object stays, for it may be somebody else's.
first=$stored copies=1
damage() {
    "$@"
    touch -r "$repo/big" "$stored"
    refuses 1 'capstan tier archive' tier release /run/big
    refuses 0 '1 archived' tier archive --to "$work/archive" /run/big
    ! cmp -s "$stored" "$repo/big" || fail "an object was replaced after $*"
    copies=$((copies + 1))
    stored=$first-$copies
    cmp "$stored" "$repo/big" || fail "the archive was not mended after $*"
}
head -c $big /dev/zero >"$work/other"
damage truncate -s 100 "$stored"
damage flip "$stored" 9000000
damage mv "$work/other" "$stored"
flip "$stored" 0
cap mover --background --release-after 1 "$work/archive"
soon grep -q 'kept: .*other bytes' "$root"/mover-*.log
cap mover --background --jobs 32 "$work/archive"
must_be present /run/big
flip "$stored" 0

cap tier release /run/big
cap mv /run/big /run/renamed
flip "$stored" 9000000
refuses 1 checksum get /run/renamed -
flip "$stored" 9000000
reads /run/renamed "$repo/big"

cap mover --background --archive /run --archive-after 1 --release-after 1 "$work/archive"
soon is absent /run/small
reads /run/small "$repo/small"
soon grep -rq '^run/small' "$work"/archive/*/.capstan-archive

cap fsck
cap scrub --quiet
mover=$(mover_pid)

# --- a remedy can be pasted, whatever the repository is called --------------------
odd="$work/o'brien's \$(false) data"
mkdir "$odd"
echo odd >"$odd/file"
imports '1 0 0' --no-mover "$odd" /odd
refuses 1 'no mover runs' get /odd/file -
# shellcheck disable=SC2016 # backquotes of the message
remedy=$(sed -n 's/.*`capstan \(mover .*\)`.*/\1/p' "$work/said")
refuses 0 "capstan $remedy" status
eval "cap $remedy"
reads /odd/file "$odd/file"

cap down --root "$root" --purge
has_ended "$mover" && [ ! -e "$root" ] || fail "purge has left $(ls "$root")"
