# SPDX-License-Identifier: BSD-3-Clause
# doc/monitoring.md leads to the cause of five planted troubles: a held lock, a stopped holder
# of a lease, a greedy neighbour, a lossy link and a slow disk. The log's level changes while
# the servers run, and `top' keeps the totals of a finished job. `debug' tells of an open, an export
# and a takeover. The log has each table.
# shellcheck disable=SC2154,SC2016
. "$top_srcdir/tests/cluster/hosts.sh"

need etcd nft flock
need_fuse
need_isolation
losetup -f >/dev/null 2>&1 || skip "no loop device"
hosts_up 4
root=$work/site mnt=$work/mnt
export CAPSTAN_CLUSTER="$root/cluster.yaml" CAPSTAN_TIMEOUT_MS=100000
unset SLURM_JOB_ID
head -c 8000000 /dev/urandom >"$work/data"

delay_ms() { truncate -s "$1" "$work/delay"; }
trap 'touch "$work/stop"; delay_ms 0; end_hosts' EXIT

# shellcheck disable=SC2046
$CC -o "$work/paced_disk" "$top_srcdir/tests/lib/paced_disk.c" $(pkg-config --cflags --libs fuse3)
touch "$work/device"
on h3 0 "" sh -ec 'truncate -s 1G /dev/shm/image; mkfs.ext4 -q -b 4096 -J size=4 /dev/shm/image'
on h3 0 "" "$work/paced_disk" /dev/shm/image "$work/delay" "$work/device"
loop=$("$hosts" run h3 losetup -f --show --direct-io=on "$work/device") || skip "no loop device on FUSE"
mkdir -m 700 "$root" "$root/s1" "$root/s2" "$mnt"
mounted=0
"$hosts" run h2 mount -o noinit_itable "$loop" "$root/s2" || mounted=$?
losetup -d "$loop" # it goes with its mount
[ $mounted = 0 ] || skip "no loop device can be mounted"
on h1 0 "" mount -t tmpfs tmpfs "$root/s1"
on h1 0 "" "$capstan" up --root "$root" --agent "$hosts agent" --hosts h1,h2 --targets 1 --copies 2 \
    --wait 100
for host in h3 h4; do
    on $host 0 "" "$capstan" mount --log "$work/$host.log" "$mnt"
done
on h3 0 "" "$capstan" put "$work/data" /data

# says HOST PATTERN ARGUMENT...: the command prints that
says() {
    says_host=$1 pattern=$2
    shift 2
    "$hosts" run "$says_host" "$capstan" "$@" >"$work/told" 2>&1 </dev/null || :
    cat "$work/told"
    grep -Eq -- "$pattern" "$work/told"
}

# shows HOST PATTERN ARGUMENT...: it does so soon
shows() {
    soon says "$@"
    shift 2
    echo "\$ capstan $*"
    cat "$work/told"
}

# repeat HOST JOB SCRIPT: run it again and again as that job, until `finish'
repeat() {
    "$hosts" run "$1" env SLURM_JOB_ID="$2" sh -ec "until [ -e $work/stop ]; do $3; done" </dev/null &
    loads="${loads-} $!"
}

finish() {
    touch "$work/stop"
    for pid in $loads; do
        wait "$pid" || fail "a load has failed"
    done
    rm "$work/stop"
    loads=
}

echo "--- a held lock"
repeat h3 4711 "flock $mnt/state.lock sh -c 'touch $work/held; until [ -e $work/stop ]; do sleep 0.1; done'"
soon test -e "$work/held"
repeat h4 4712 "flock $mnt/state.lock true"
ino=$(printf %#x "$("$hosts" run h3 stat -c %i "$mnt/state.lock")")
shows h4 "^active .* $mnt +pid [0-9]+ +4712 +root +flock +0 $ino +lock 100%" requests
says h4 "^held .* s[12]:[12] +h3 +4711 +root +flock +0 $ino$" requests >/dev/null || fail "no holder"
shows h3 "^held .* $mnt +pid [0-9]+ +4711 +root +flock +0 $ino$" requests
shows h3 "^/state.lock$" find / -inum "$ino"
"$hosts" run h4 "$capstan" requests --json | python3 -c '
import json, sys
rows = json.load(sys.stdin)["requests"]
assert any(r["state"] == "held" and r.get("host") == "h3" and r["job"] == 4711 for r in rows), rows' ||
    fail "JSON"
sleep 0.2 # makes the wait a slow one
finish
shows h4 "^slow .* $mnt +pid [0-9]+ +4712 +root +flock +0 $ino +lock 100%" requests
# The lock's process has ended, and its parent has the open file.
on h3 0 "" sh -c "exec 9<$mnt/state.lock; flock 9; $capstan requests"
grep -E "^held +- $mnt +pid [0-9]+ +- +root +flock" "$work/said" || fail "the holder's user"

echo "--- a stopped holder of a lease"
daemons=$("$hosts" pids h3 | xargs -I{} sh -c '! grep -qs "^capstan-fuse$" /proc/{}/comm || echo {}')
stalls_a_change() {
    "$hosts" run h3 sh -c "sleep 2.2; for _ in 1 2 3; do stat $mnt/data; done >/dev/null; kill -STOP \$*" - $daemons
    "$hosts" run h4 env SLURM_JOB_ID=4712 chmod 600 "$mnt/data"
    # shellcheck disable=SC2086
    kill -CONT $daemons
    says h4 "^slow .* h4 +4712 +root +setattr .* lease [0-9]+%.*, for h3$" requests
}
soon stalls_a_change
cat "$work/told"
# shellcheck disable=SC2086
kill -STOP $daemons
on h3 1 "$mnt: the mount's daemon does not answer" "$capstan" requests --timeout 2
on h3 1 "$mnt: the mount's daemon does not answer" "$capstan" log --mount "$mnt" --timeout 2 warn
# shellcheck disable=SC2086
kill -CONT $daemons

echo "--- a greedy neighbour"
"$hosts" limit 100
for _ in 1 2 3 4 5 6; do
    repeat h3 4711 "$capstan get /data - >/dev/null"
done
repeat h4 4712 "$capstan stat /data >/dev/null; sleep 0.1"
shows h1 "^slow .* h3 +4711 +root +read .*(queue|network)" requests --since 3s --rows 3
shows h1 "^ +[0-9]+ +[1-9][0-9.]+ .* 4711 +root" top --by job --rounds 1
finish
shows h1 "^ +[0-9]+ +[1-9][0-9.]+ .* 4711 +root" top --by job --totals
"$hosts" limit 10000

echo "--- a lossy link"
on h4 0 "" nft 'add table ip loss; add chain ip loss out { type filter hook postrouting priority 0; };
    add rule ip loss out ip length > 200 numgen random mod 100 < 25 drop'
head -c 1000000 "$work/data" >"$work/small"
repeat h4 4713 "$capstan put $work/small /lossy"
shows h1 "^slow .* h4 +4713 +root +write .*network [0-9]+%" requests --since 3s --rows 3
on h4 0 "" nft delete table ip loss
finish

echo "--- the level of the logs"
on h3 2 "give error, warn" "$capstan" log loud
on h3 1 "is no mount of Capstan" "$capstan" log --mount "$work" debug
on h3 0 "" "$capstan" log debug
on h3 0 "" "$capstan" log --mount "$mnt" debug
on h3 0 "" sh -c "echo text >$mnt/told"
on h3 0 "" touch "$mnt/$(printf 'a\302\233'; printf '€%.0s' $(seq 40))"
on h3 0 "" "$capstan" log warn
on h3 0 "" "$capstan" log --mount "$mnt" warn
on h3 0 "" sh -c "echo text >$mnt/untold"
cat "$root"/s[12].log >"$work/logs"
grep "debug: target .: create 0x1/told, .*host h3: .* done" "$work/logs" || fail "the servers' story"
grep "debug: create 0x1/told, .*for process" "$work/h3.log" &&
    grep "debug: to target .: create 0x1/told: done" "$work/h3.log" || fail "the mount's story"
for log in "$work/logs" "$work/h3.log"; do
    LC_ALL=C grep -E "create 0x1/a\?\?(€){19}\.\.\.[,:]" "$log" || fail "a long name with a control character"
done
! grep untold "$work/logs" "$work/h3.log" || fail "the level has stayed"
on h3 0 "opened 0x" env CAPSTAN_LOG=debug "$capstan" put "$work/small" /story
cat "$work/said"
mkdir "$work/repository"
on h3 0 "" env CAPSTAN_LOG=debug "$capstan" run --cluster "$CAPSTAN_CLUSTER" --out "$work/repository=/run" \
    -- "$capstan" put "$work/small" /run/result
grep "debug: export: " "$work/said" && grep -q "export: the manifest of commit" "$work/said" ||
    fail "an export's story"

echo "--- a slow disk"
delay_ms 100
repeat h4 4714 "$capstan put $work/small /slow"
shows h1 "^slow .* s1:[12] +h4 +4714 .*copies [0-9]+%.*, for s2$" requests --since 5s --rows 3
shows h1 "server s2: the disk of $root/s2/.* is slow" status
delay_ms 0
finish
for host in h3 h4; do
    on $host 0 "" "$capstan" umount "$mnt"
done

echo "--- a takeover"
on h3 0 "" "$capstan" log debug
"$hosts" pids h1 | xargs -I{} sh -c '! grep -qs "^capstan-server$" /proc/{}/comm || kill -9 {}'
on h3 0 "" sh -c "$capstan get /data - | cmp - $work/data"
for step in "is not heard" "claims term" "this copy serves it"; do
    grep "$step" "$root/s2.log" || fail "a takeover's story lacks '$step'"
done
