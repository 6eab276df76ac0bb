# SPDX-License-Identifier: BSD-3-Clause
# One copy, and losses that nothing makes good. Lost bytes give EIO, fsck lists their files
# by path, all other files stay usable, and the remedies work.
. "$top_srcdir/tests/cluster/lib.sh"

names=$(seq 12)

# is_whole PATH FILE: false if it cannot be read; other bytes fail the test
is_whole() {
    rm -f "$work/got"
    "$capstan" get "$1" "$work/got" 2>"$work/error" || return 1
    cmp "$work/got" "$2" || fail "$1 is read wrong, without an error"
}

restart() {
    "$capstan" down --root "$root" >/dev/null || fail "down"
    "$@"
    cluster_up
}

cluster_up --servers 2 --targets 1 --stripe-size 64k
head -c 400000 /dev/urandom >"$work/large"
head -c 1000 /dev/urandom >"$work/small"

# --- a file system loses the file of an object, and the end of another one
gives 0 "" put "$work/small" /gone
gives 0 "" put "$work/large" /short
wait_clean
harm() {
    rm "$(find "$root"/s*/t*/objects -type f -size 1000c)"
    truncate -s 5000 "$(find "$root"/s*/t*/objects -type f -size +100k | head -n 1)"
}
restart harm
for path in /gone /short; do
    gives 1 "a part of the file is lost" get $path "$work/got"
done
gives 4 "/gone: a part of the file is lost" fsck
grep -q "/short: a part of the file is lost" "$work/said" || fail "/short is not listed"
gives 0 "" rm /gone /short
wait_freed
echo "ok: lost objects"

# --- a disk is lost
for n in $names; do
    "$capstan" mkdir "/d$n" && "$capstan" put "$work/large" "$work/small" "/d$n/" ||
        fail "put"
done
"$capstan" down --root "$root" >/dev/null || fail "down"
rm -r "$root"/s2/t*/*
servers=
trap 'kill $servers 2>/dev/null; end' EXIT
for name in s1 s2; do
    "$top_builddir/src/server/capstan-server" --cluster "$root/cluster.yaml" --name $name \
        >>"$root/$name.log" 2>&1 &
    servers="$servers $!"
done
soon_says "promote --force 2" "$capstan" status
gives 0 "" target promote --force 2
gives 0 "" put "$work/large" /new
is_whole /new "$work/large" || fail "a new file: $(cat "$work/error")"

gives 16 "needs --repair" fsck --free-stray
gives 4 "stray" fsck --repair
sed -n 's/.*: incomplete: inode [0-9a-f]*: \(.*\): a part of the file.*/\1/p' "$work/said" |
    sort >"$work/listed"
[ -s "$work/listed" ] || fail "no file is listed"
"$capstan" find / -type f >"$work/all" || fail "find"
: >"$work/failed"
while read -r path; do
    like=$work/large
    [ "${path##*/}" != small ] || like=$work/small
    is_whole "$path" "$like" || echo "$path" >>"$work/failed"
done <"$work/all"
sort "$work/failed" | diff - "$work/listed" || fail "other files fail than fsck lists"
! grep small "$work/failed" || fail "a file without parts on the lost disk fails"

path=$(head -n 1 "$work/listed")
gives 1 "a part of the file is lost" ls -l "${path%/*}"
gives 0 "" rm -r "${path%/*}"
xargs "$capstan" rm -f <"$work/listed" || fail "the files cannot be removed"
path=$(tail -n 1 "$work/listed")
gives 0 "" put "$work/large" "$path"
is_whole "$path" "$work/large" || fail "$path is not written again: $(cat "$work/error")"
wait_freed
gives 1 "stray" fsck --repair --free-stray
gives 0 " 0 problems" fsck
gives 0 " 0 damaged" scrub
echo "ok: a lost disk"
