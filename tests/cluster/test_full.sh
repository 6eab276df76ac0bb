# SPDX-License-Identifier: BSD-3-Clause
# Full devices: the caller is told, nothing that was acknowledged is lost, and
# what is removed makes room again, however full it was: with data, then with
# names on top. Where the copies of targets have less room than these, their room
# counts, and no copy is lost.
. "$top_srcdir/tests/cluster/lib.sh"

[ "$(id -u)" = 0 ] || skip "small file systems need root to be mounted"
mounted=
end_all() {
    "$capstan" down --root "$root" >/dev/null 2>&1
    for dir in $mounted; do
        umount "$dir"
    done
    end
}
trap end_all EXIT

for t in t1 t2; do
    mkdir -p "$root/s1/$t"
    mount -t tmpfs -o size=96m capstan-test "$root/s1/$t" ||
        skip "no file system can be mounted here"
    mounted="$mounted $root/s1/$t"
done
cluster_up --servers 1 --targets 2 --stripe-size 65536
head -c 8388608 /dev/urandom >"$work/data"

n=0
while timeout 60 "$capstan" put "$work/data" /f$n 2>"$work/text"; do
    n=$((n + 1))
    [ $n -lt 40 ] || fail "the devices do not fill"
done
cat "$work/text"
grep -q "No space left" "$work/text" || fail "no clear text"
grep -q "target . (server s1)" "$work/text" || fail "the text names no target"
[ $n -ge 8 ] || fail "only $n files found room"

# Names alone fill it no further than that either.
"$capstan" mkdir /more 2>"$work/text" && fail "a new name was taken"
grep -q "No space left" "$work/text" || fail "no clear text for a name"
for i in $(seq 0 $((n - 1))); do
    timeout 60 "$capstan" get /f$i - | cmp - "$work/data" ||
        fail "/f$i was acknowledged and is not there"
done

cluster_up --servers 1 --targets 2 --stripe-size 65536
kill -9 "$(server_pid s1)"
cluster_up --servers 1 --targets 2 --stripe-size 65536
timeout 60 "$capstan" get /f0 - | cmp - "$work/data" ||
    fail "lost when a server on full devices was killed"

for i in 0 1 2; do
    timeout 60 "$capstan" rm /f$i || fail "rm on full devices"
done
wait_freed
timeout 60 "$capstan" put "$work/data" /again || fail "no room after rm"
timeout 60 "$capstan" get /again - | cmp - "$work/data" || fail "/again"
timeout 60 "$capstan" mkdir /more || fail "mkdir when there is room again"
echo "$n files, all there; room again after rm"

# Files that a rename replaced get no grace period here: the next version needs the room.
timeout 60 "$capstan" rm /f3 /f4 /f5 || fail "rm"
timeout 60 "$capstan" mv /again /saved || fail "mv"
for i in $(seq 8); do
    timeout 60 "$capstan" put "$work/data" /again || fail "no room for version $i"
    timeout 60 "$capstan" mv /again /saved || fail "mv"
    sleep 0.3
done

command -v etcd >/dev/null || { echo "left out: copies, without etcd"; exit 0; }
"$capstan" down --root "$root" >/dev/null || fail "down"
root=$work/copied
for server in s1 s2; do
    mkdir -p "$root/$server/c1"
    mount -t tmpfs -o size=128m capstan-test "$root/$server/c1"
    mounted="$mounted $root/$server/c1"
done
cluster_up --servers 2 --copies 2
whole() {
    tries=0
    until "$capstan" status >"$work/status" 2>&1; do
        tries=$((tries + 1))
        [ $tries -lt 300 ] || fail "$1: $(cat "$work/status")"
        sleep 0.1
    done
}
whole "copies are not in sync"
n=0
while timeout 60 "$capstan" put "$work/data" /f$n 2>"$work/text"; do
    n=$((n + 1))
    [ $n -lt 40 ] || fail "the copies do not fill"
done
grep -q "No space left" "$work/text" || fail "no clear text: $(cat "$work/text")"
[ $n -ge 8 ] || fail "only $n files found room on copies"
"$capstan" status --json >"$work/status" || :
[ "$(grep -o '"copies_in_sync": 2' "$work/status" | wc -l)" = 2 ] ||
    fail "a copy was lost for want of room: $(cat "$work/status")"
for i in $(seq 0 $((n - 1))); do
    timeout 60 "$capstan" get /f$i - | cmp - "$work/data" ||
        fail "/f$i was acknowledged and is not there"
done
echo "$n files on copies with less room"

# The trash gives way to the same files again.
gives 0 "" upkeep --trash 1d
for i in $(seq 0 $((n - 1))); do
    timeout 60 "$capstan" rm /f$i || fail "rm into the trash"
done
for i in $(seq 0 $((n - 2))); do
    timeout 60 "$capstan" put "$work/data" /g$i || fail "the trash holds the room of file $i"
done
"$capstan" status --json >"$work/status" || :
[ "$(grep -o '"copies_in_sync": 2' "$work/status" | wc -l)" = 2 ] ||
    fail "a copy was lost to the trash: $(cat "$work/status")"

# Something else fills the device of a copy that is away. It is named when it is back,
# and moving the copy, as `status` advises, ends the trouble.
"$capstan" down --root "$root" >/dev/null || fail "down"
root=$work/behind
mkdir -p "$root/s3/c1"
mount -t tmpfs -o size=200m capstan-test "$root/s3/c1"
mounted="$mounted $root/s3/c1"
cluster_up --servers 3 --copies 2
whole "copies are not in sync"
"$capstan" safe-to-stop --handover s3 >/dev/null || fail "handover"
pid=$(server_pid s3)
kill "$pid"
while grep -qs '^State:.[^Z]' "/proc/$pid/status"; do
    sleep 0.1
done
timeout 60 "$capstan" put "$work/data" /f || fail "put without s3"
fallocate -l 190M "$root/s3/c1/ballast" || fail "ballast"
cluster_up
tries=0
until "$capstan" status --json 2>&1 |
    grep "target 2 (s3): the copy there is not in sync: its device is full"; do
    tries=$((tries + 1))
    [ $tries -lt 600 ] || fail "the full copy is not named: $("$capstan" status)"
    sleep 0.1
done
"$capstan" target show 2 | grep -A 1 "^  s3" | grep "device is full" || fail "target show"
timeout 120 "$capstan" target replace 2 --copy s3 --server s1 || fail "replace"
whole "not well without the full copy"
