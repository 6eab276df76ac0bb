#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# What mounts hold under leases, with two copies: locks and removed files that are open
# survive a takeover, and end with a mount that stands still. The checks of locks.py mostly
# wait for leases, so they run side by side. ONE (--close-to-open) and TWO (none) are the
# options of the two mounts that share SQLite's file.
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"
need_fuse
need etcd

# check NAME MOUNT ARG...
check() {
    name=$1 point=$2
    shift 2
    python3 "$top_srcdir/tests/mount/locks.py" "$name" "$work/$point" "$work/two" "$@"
}

cluster_up --servers 3 --copies 2
# shellcheck disable=SC2086
mount_up "$work/one" ${ONE---close-to-open}
# shellcheck disable=SC2086
mount_up "$work/two" ${TWO-}
mount_up "$work/three"
daemon=$(pgrep -f "capstan-fuse .*$work/three\$") || fail "no daemon"

# kill_primary TARGET
cat >"$work/kill_primary" <<'END'
server=$("$1" status --json | python3 -c 'import json, sys
print(*[t["server"] for t in json.load(sys.stdin)["targets"] if t["id"] == int(sys.argv[1])])' "$3")
kill -KILL "$(cat "$2/$server.pid")"
END

check outlives one "$root" 25 &
outlives=$!
check cut_off three "$daemon" || fail "a mount that stands still: $(cat "$work/mount.log")"
grep -q "are lost" "$work/mount.log" || fail "the log does not tell of the lost lock"
wait $outlives || fail "open files: $(cat "$work/mount.log")"

check takeover one sh "$work/kill_primary" "$capstan" "$root" ||
    fail "a takeover: $(cat "$work/mount.log")"
