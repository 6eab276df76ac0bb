# SPDX-License-Identifier: BSD-3-Clause
# The commands around erasure coding, with real servers on this machine: enable, encode,
# decode, quotas, scrub, fsck, a lost disk, balance, server remove, and save and restore.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

ask() {
    timeout 120 "$capstan" "$@"
}
# value EXPRESSION ARG...: Python's, of `it': the JSON that the command prints
value() {
    value_what=$1
    shift
    ask "$@" --json 2>/dev/null |
        python3 -c "import json, sys; it = json.load(sys.stdin); print($value_what)"
}
must_hold() {
    must_what=$1
    shift
    holds "$must_what" ask "$@" || fail "$*: not $must_what: $(cat "$work/said")"
}
# field_of_slice FIELD INDEX: of the slice target that has this slice of /d/a
field_of_slice() {
    id=$(value "it['slices'][$2]['target']" stat /d/a)
    value "[t['$1'] for t in it['slice_targets'] if t['id'] == $id][0]" ec status
}
file_of_slice() {
    find "$(field_of_slice directory "$1")/objects" -type f -size +100k \
        -name "$(value "'%016x' % it['slices'][$1]['object']" stat /d/a)"
}
is_intact() {
    for name in a b c; do
        ask get /d/$name - | cmp - "$work/d/$name" || fail "wrong bytes in $name"
    done
}
is_whole() {
    holds "it['coded_files'] == 3 and it['queued_files'] + it['degraded_files'] == 0" ask ec status
}

mkdir "$work/d"
for name in a b c; do
    head -c 1500000 /dev/urandom >"$work/d/$name"
done
echo small >"$work/d/small"

# A cluster that is too small is refused.
cluster_up --servers 3 --targets 1
gives 0 "" mkdir --names-below 0 /d # narrow
gives 0 "" put -r "$work/d" /
gives 1 "capstan ec enable" ec encode -r /d
gives 1 "too small: 2+2 slices need 4 servers" ec enable
if grep -q '^etcd:' "$root/cluster.yaml"; then fail "a refusal has started etcd"; fi
gives 2 "needs a path" ec encode
gives 2 "none of enable" ec disable
gives 0 "" server add s4
gives 0 "2+2 slices, which survive the loss of any two hosts" ec enable
grep -q "names have one copy" "$work/said" || fail "no word on names"
must_hold "it['added'] == 0 and it['data_slices'] == 2" ec enable
gives 1 "3+2 slices need 5 servers" ec enable --data-slices 3

# Coding.
gives 1 "is a directory" ec encode /d
gives 1 "/missing" ec encode /missing
gives 0 "3 files (4.3 MiB) coded" ec encode -r /d
grep -q "1 file (6 B) skipped: below 1 MiB" "$work/said" || fail "no word on the small file"
must_hold "it['coded']['files'] == 3 and it['plain']['files'] == 1" ec status /d
gives 0 "2+2 of" stat /d/a
gives 0 "coded files: 3" status
gives 0 "3 targets" df
gives 0 "0 problems" fsck
is_intact
gives 0 "" quota scan
must_hold "4500000 <= it['users'][0]['bytes'] < 4700000" quota show
must_hold "4500000 <= it['directories'][0]['bytes'] < 4700000" quota set --directory /d --bytes 1G
gives 0 "" quota remove --directory /d

# A server goes only if its slices have other places.
gives 1 "too few disks would be left" server remove s4
gives 0 "" server add s5
gives 0 "servers without a slice target: s5" status
gives 0 "ec enable --data-slices 2" ec enable
grep -q "1 of them new" "$work/said" || fail "s5 has no slice target"
must_hold "it['data_slices'] == 2" ec enable --data-slices 2
gives 0 "of slices have moved" balance
holds "any(s['target'] == 40005 for f in it['files'] for s in f['slices'])" \
    ask ec status /d/a /d/b /d/c || fail "the new disk has no slice"
gives 0 "" up --root "$root" --copies 2
gives 0 "safe to stop" safe-to-stop s5
gives 1 "would lack more than two slices" safe-to-stop s1 s2 s3 s4

# Scrub and fsck have damaged and missing slices rebuilt, and free strays on request.
damaged=$(file_of_slice 0)
printf damage | dd of="$damaged" bs=1 seek=70000 conv=notrunc 2>/dev/null
gives 0 "1 mended" scrub
at_last is_whole
at_last test ! -e "$damaged"
gives 0 "" upkeep pause
missing=$(file_of_slice 1)
holder=$(field_of_slice server 1)
stop_server "$holder"
mv "$missing" "$work/slice"
cluster_up
gives 1 "slice: inode" fsck --repair --free-stray
grep -q "/d/a: a slice of the file is lost" "$work/said" || fail "fsck names no path"
at_last is_whole
at_last says "0 problems" ask fsck
stop_server "$holder"
mv "$work/slice" "$missing"
cluster_up
gives 4 "stray-slice" fsck --repair
gives 1 "frees it (repaired)" fsck --repair --free-stray
[ ! -e "$missing" ] || fail "the stray slice stays"
is_intact

# A slice target returns without a slice, as from a backup. Upkeep notices.
gives 0 "" upkeep --repair-after 2s
gives 0 "" upkeep resume
missing=$(file_of_slice 2)
object=$(value "it['slices'][2]['object']" stat /d/a)
stop_server "$(field_of_slice server 2)"
rm "$missing"
cluster_up
at_last holds "it['slices'][2]['object'] != $object" ask stat /d/a
at_last is_whole

# Two slice targets have each other's directory.
gives 0 "" upkeep pause
one=$(field_of_slice directory 0) other=$(field_of_slice directory 1)
swap() {
    gives 0 "" down --root "$root"
    mv "$one" "$one.away" && mv "$other" "$one" && mv "$one.away" "$other"
    cluster_up
}
swap
gives 1 "$one belongs to target ${other##*-}" check
swap

# The trash counts a coded file's slices, and does not take it for an absent one.
gives 0 "" upkeep --trash 1d
gives 0 "" rm /d/b
at_last says " MiB in 1 file" ask df
gives 0 "1 restored" undelete /d/b
if grep -q absent "$work/said"; then fail "undelete: $(cat "$work/said")"; fi
gives 0 "" upkeep --trash 0
is_intact

# A disk dies. Upkeep has its slices rebuilt, and a new disk gets a slice target.
gives 0 "" upkeep pause
rm -r "$(field_of_slice directory 0)"
gives 1 "disk fails" status
gives 0 "one or two slices missing" ec status /d/a
is_intact
gives 0 "" upkeep resume
at_last holds "len(it['slice_targets']) == 4" ask ec status
is_whole || fail "a slice target was retired too soon"
must_hold "it['added'] == 1" ec enable --data-slices 2
at_last holds "it['targets'][0]['coded_files'] == 3" ask status

# Three disks away: the file is named. Nothing is given up, and they come back.
gives 0 "" upkeep pause
away=$(for i in 0 1 2; do field_of_slice directory $i; done)
gives 0 "" down --root "$root"
for directory in $away; do mv "$directory" "$directory.away"; done
cluster_up
gives 1 "LOST" ec status /d
gives 4 "/d/a: more than two slices" fsck
gives 1 "cannot be read" status
gives 0 "" down --root "$root"
gives 1 "does not hold target 400" save "$work/backup"
for directory in $away; do mv "$directory.away" "$directory"; done
gives 0 "" target add --total 4
cluster_up
is_intact
gives 0 "" down --root "$root"

# A backup has the slices.
gives 0 "" save "$work/backup"
# shellcheck disable=SC2086
rm -r "$root/etcd1" $away
member=$(sed -n "/^etcd:/{n;s,.*'https://\(.*\)',\1,p}" "$root/cluster.yaml")
etcd --data-dir "$work/etcd" --listen-client-urls "http://$member" \
    --advertise-client-urls "http://$member" --listen-peer-urls http://127.0.0.1:0 >"$work/etcd.log" 2>&1 &
background=$!
at_last grep -q "serving.*client" "$work/etcd.log"
gives 0 "" restore --etcd "$member" "$work/backup"
kill "$background"
wait "$background" || :
background=
cluster_up
is_intact

gives 0 "server s5 is removed" server remove s5
must_hold "len(it['slice_targets']) == 4 and it['degraded_files'] == 0" ec status
is_intact
gives 0 "" upkeep --trash 1d
gives 0 "" put "$work/d/a" /gone
gives 0 "" ec encode /gone
gives 0 "" rm /gone
gives 0 "1 file (1.4 MiB) decoded" ec decode /d/a
must_hold "it['queued']['files'] == 2 and it['skipped_plain']['files'] == 2" ec decode -r --no-wait /d
must_hold "it['done']['files'] + it['skipped_plain']['files'] == 4" ec decode -r /d
gives 0 "4 files (4.3 MiB) skipped: not coded" ec decode -r /d
gives 1 "those in the trash" server remove s4
gives 0 "" undelete --purge /gone
at_last holds "it['coded_files'] == 0" ask ec status
is_intact
gives 0 "too few disks are left" server remove s4
gives 1 "not enabled" ec encode -r /d
gives 0 "" down --root "$root" --purge
[ ! -e "$root" ] || fail "the purge has left $(find "$root" | head)"
