# SPDX-License-Identifier: BSD-3-Clause
# Sealed and absent files on a mount and with the preload library.
# shellcheck disable=SC2154 # the libraries set work, capstan and python
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"
. "$top_srcdir/tests/loader/tiers_lib.sh"

need_fuse
trap 'tiers_end; end_mounts' EXIT
tiers_up
mnt=$work/mnt
mount_up "$mnt"

# refuses WORDS COMMAND...
refuses() {
    words=$1
    shift
    ! "$@" >"$work/said" 2>&1 || fail "$* has succeeded"
    grep -qF "$words" "$work/said" || fail "$*: $(cat "$work/said")"
}

# The mount keeps the pages of sealed files, also of those that have been released.
drop_pages() {
    for file in "$mnt"/cold/*; do
        dd if="$file" iflag=nocache count=0 status=none || fail "dd $file"
    done
}

# --- without a mover ---------------------------------------------------------------
[ "$(stat -c %s "$mnt/cold/00")" = 100000 ] && : <"$mnt/cold/00" || fail "stat and open"
cat "$mnt/cold/00" >"$work/cat" 2>&1 &
background=$!
refuses 'capstan mover' preloaded cat /capstan/cold/00
! wait "$background" && grep -q 'Input/output error' "$work/cat" || fail "no EIO"
grep -q 'capstan mover' "$work/mount.log" || fail "the log names no remedy"

# --- readers of other files are not held up; a killed one ends at once -------------
read_beside plain "$mnt"
drop_pages
read_beside mapped "$mnt"
read_beside plain /capstan LD_PRELOAD="$preload"
drop_pages
exec 3<"$mnt/cold/01"
hold_up # releases a file that is open
cat "$mnt/cold/00" >/dev/null &
background=$!
cmp - "$repository/cold/01" <&3 &
reader=$!
exec 3<&-
soon grep -qx 2 "$work/held"
kill "$background"
soon sh -c "! grep -qs '^State:.[^Z]' /proc/$background/status"
background=
hold_end
wait $reader || fail "a file that was released while it was open"
mpi 2 "$python" "$script" load "$mnt/set" window "$capstan" || fail "loader on a mount"

# --- writers get EPERM at open, until the file is unsealed -------------------------
mkdir "$mnt/v0"
echo old | tee "$mnt/v0/a" "$mnt/v0/b" >/dev/null
ln "$mnt/v0/a" "$mnt/v0/hard"
mkfifo "$mnt/v0/fifo"
python3 -c 'import os, sys; os.setxattr(sys.argv[1], "user.x", b"y")' "$mnt/v0/a"
"$python" "$script" save "$mnt/v0/saved" 1 || fail "save"
cap pack --format raw "$mnt/cold" "$mnt/v0/set" >/dev/null
cap clone /v0 /v1 >/dev/null
[ -p "$mnt/v1/fifo" ] && [ "$(stat -c %h "$mnt/v1/hard")" = 4 ] || fail "FIFO, hard links"
refuses 'not permitted' sh -c ": >'$mnt/v1/a'"
refuses 'not permitted' sh -c ": >>'$mnt/v1/a'"
refuses 'not permitted' truncate -s 0 "$mnt/v1/a"
grep -q 'capstan unseal' "$work/mount.log" || fail "the log names no remedy"
refuses 'capstan unseal' preloaded sh -c ': >>/capstan/v1/b'
cap unseal /v1/a /v1/b
echo new >>"$mnt/v1/a" && preloaded sh -c 'echo new >>/capstan/v1/b' || fail "after unseal"
[ "$(cat "$mnt"/v[01]/[ab] "$mnt/v1/hard" | xargs)" = 'old old old new old new old' ] ||
    fail "versions"
python3 -c 'import os, sys; assert os.getxattr(sys.argv[1], "user.x") == b"y"' "$mnt/v1/a" ||
    fail "unseal has lost an attribute"
cap index --record-size 1000 "$mnt/v1/set" >/dev/null
"$python" "$script" save "$mnt/v1/saved" 2 &&
    "$python" "$script" saved "$mnt/v0/saved" 1 "$mnt/v1/saved" 2 || fail "save on a mount"

# --- an archive that a mount puts inside its source is not archived ----------------
mkdir -p "$mnt/runs/archive"
echo kept >"$mnt/runs/a"
for turn in 1 2; do
    gives 0 'it is the archive' tier archive --no-mover --to "$mnt/runs/archive" /runs
    [ "$(grep -rlx kept "$mnt/runs/archive" | wc -l)" = 1 ] || fail "turn $turn: not one object"
done
gives 1 'is the archive' tier archive --no-mover --to "$mnt/runs" /runs
