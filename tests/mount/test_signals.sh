#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Signals to a mount's daemon: none uncovers a busy mount point, and a batch system's warnings end nothing.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
env --default-signal true 2>/dev/null || skip "env(1) cannot set signals"
cluster_up --servers 1
mnt=$work/mnt
mounts=$mnt
mkdir "$mnt"

# start OPTION: of env(1)
start() {
    : >"$work/mount.log"
    env "$1" "$capstan" mount --log "$work/mount.log" "$mnt" || fail "mount"
    daemon=$(pgrep -nf "capstan-fuse .*$mnt\$")
}

saves() {
    mkdir -p "$mnt/$1" && echo "$1" >"$mnt/$1/model" && [ "$("$capstan" get "/$1/model" -)" = "$1" ]
}

has_ended() {
    ! grep -qs '^State:.[^ZX]' "/proc/$daemon/status"
}

for signal in HUP INT TERM; do
    start --default-signal
    exec 3>"$mnt/log"
    kill -USR1 "$daemon"
    kill -USR2 "$daemon"
    kill -$signal "$daemon"
    soon grep -q 'stays mounted' "$work/mount.log"
    saves $signal || fail "after $signal, a file does not reach the cluster"
    kill -$signal "$daemon"
    soon has_ended
    if mkdir "$mnt/late"; then fail "a second $signal uncovers the mount point"; fi
    exec 3>&-
    "$capstan" umount "$mnt" || fail "umount of a dead mount"
done

start --ignore-signal=HUP,INT,TERM
for signal in HUP INT TERM USR1 USR2 TERM; do
    kill -$signal "$daemon"
    saves "ignored-$signal" || fail "$signal is not ignored"
done
"$capstan" umount "$mnt" || fail "umount"
[ -z "$(ls "$mnt")" ] || fail "the mount point has files"
