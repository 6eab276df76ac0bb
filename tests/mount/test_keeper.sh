#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# A mount's keeper: what outlives a daemon, upgrades that fail, and the ends of a mount.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need_isolation
need python3 pgrep
cluster_up --servers 1 --targets 2
ulimit -c 0
mnt=$work/mnt other=$work/other

refuses() { gives "$@" || :; }
daemon() { pgrep -nf "capstan-fuse .*$mnt\$"; }
keeper() { pgrep -nf "capstan-keep .*$mnt\$"; }
has_ended() { ! grep -qs '^State:.[^ZX]' "/proc/$1/task/"*/status; }
has_restarts() { [ "$(counter mount_restarts)" = "$1" ]; }
has_other_daemon() { [ "$(daemon)" != "$1" ] && daemon >/dev/null; }

# end_daemon SIGNAL: and wait until the next one serves
end_daemon() {
    old=$(daemon)
    kill "-$1" "$old"
    soon has_other_daemon "$old"
    stat -f "$mnt" >/dev/null || fail "no daemon serves after $1"
}

# job COMMAND...: what a job holds outlives this command
job() {
    rm -f "$work/go" "$work/ready"
    python3 "$top_srcdir/tests/mount/keeper_job.py" "$mnt" "$other" "$work/ready" "$work/go" &
    soon test -e "$work/ready"
    "$@"
    : >"$work/go"
    wait $! || fail "a job has noticed $*: $(cat "$work/mount.log")"
}

upgrade() {
    old=$(daemon)
    gives 0 "" mount "$@" "$mnt"
    [ "$(daemon)" != "$old" ] || fail "mount $* leaves the old daemon"
}

echo "crashes and upgrades"
mount_up "$other"
mount_up "$mnt" --close-to-open
job end_daemon KILL
job end_daemon SEGV
job upgrade --root "$root" --close-to-open
job upgrade --upgrade
soon has_restarts 4
grep -q "has died (Segmentation fault); a new one takes over" "$work/mount.log" || fail "no word of the crash"
old=$(daemon)
PATH=${capstan%/*}:$PATH sh "$top_srcdir/src/build/install/mount.fuse.capstan" capstan "$mnt" -o remount,upgrade
[ "$(daemon)" != "$old" ] || fail "the helper of fstab does not upgrade"

echo "upgrades that are refused"
old=$(daemon)
refuses 1 "other options" mount --root "$root" --no-locks "$mnt"
refuses 2 "keeps its options" mount --upgrade --no-locks "$mnt"
refuses 1 "no Capstan mount" mount --upgrade "$root"
mv "$root/cluster.yaml" "$work/away"
refuses 1 "keeps its daemon: " mount --upgrade "$mnt"
grep -q cluster.yaml "$work/said" || fail "the cause is not named"
mv "$work/away" "$root/cluster.yaml"
[ "$(daemon)" = "$old" ] && echo text >"$mnt/file" || fail "the old daemon does not go on"
"$capstan" umount "$mnt"

# A thread of the daemon waits in the kernel for a page, which another process has asked the daemon for.
block_daemon() {
    rm -f "$work/ready"
    python3 "$top_srcdir/tests/mount/keeper_block.py" "$mnt" "$other" "$(daemon)" "$work/ready" &
    soon test -e "$work/ready"
}

echo "a daemon that cannot end by itself"
mount_up "$mnt"
block_daemon
end_daemon KILL
soon has_ended "$old"
wait $! || fail "the program of a blocked daemon"

echo "daemons that keep crashing"
block_daemon
old=$(daemon) kept=$(keeper)
mv "$root/cluster.yaml" "$work/away"
kill -9 "$old"
soon has_ended "$kept"
mv "$work/away" "$root/cluster.yaml"
has_ended "$old" || fail "a daemon outlives its mount"
wait $! || :
grep -q "the mount is given up" "$work/mount.log" || fail "no word of the end"
if mkdir "$mnt/late" 2>/dev/null; then fail "the mount point is uncovered"; fi
refuses 1 "dead" mount --upgrade "$mnt"

mount_up "$mnt"

echo "a keeper that is killed, beside a container with a copy of an earlier mount"
container=
if unshare --mount true 2>/dev/null; then
    # shellcheck disable=SC2016
    unshare --mount sh -c ': >"$0"; exec sleep 300' "$work/copied" &
    container=$!
    disown
    soon test -e "$work/copied"
    gives 0 "the daemon goes on" umount "$mnt"
    mount_up "$mnt"
fi
kill -9 "$(keeper)"
[ "$(cat "$mnt/file")" = text ] || fail "a daemon does not outlive its keeper"
refuses 1 "lost its keeper" mount --upgrade "$mnt"
if [ "$(id -u)" = 0 ] || [ -d /sys/fs/fuse/connections ]; then
    block_daemon
    old=$(daemon)
    kill -9 "$old"
    soon grep -q '^State:.Z' "/proc/$old/status"
fi
gives 0 "" umount "$mnt"
wait || :
soon has_ended "$old"
[ -z "$container" ] || kill "$container"

echo "under ulimit -f"
(ulimit -f 100000 && mount_up "$mnt")
job end_daemon KILL
refuses 1 "ulimit -f" mount --upgrade "$mnt"
