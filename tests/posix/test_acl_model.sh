#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# acls.py on a mount of each mode, one of the previous release, the preload library and MPI-IO,
# with munge. SEED draws the users, and TREES trees that get ROUNDS rounds of calls. Servers look
# groups up, so the accounts exist in a mount namespace of the test's own.
# shellcheck disable=SC2154 # the libraries set work, root, preload, previous, one and local
set -eu
. "$top_srcdir/tests/lib/common.sh"
own_mounts
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/lib/previous.sh"
previous_build "$top_srcdir" || { previous=; echo "left out: $previous_lacks"; }
. "$top_srcdir/tests/auth/users.sh"
. "$top_srcdir/tests/posix/acl_lib.sh"

need_fuse
/usr/bin/python3 -c 'import mpi4py' 2>/dev/null || skip "no mpi4py"
find_local end_users
for file in passwd group; do
    install -m 644 /etc/$file "$work/$file"
    mount --bind "$work/$file" /etc/$file || skip "no bind mounts"
done

munge_up --servers 2 --targets 2
mount_up "$work/default"
mount_up "$work/cached" --close-to-open
set -- "mount=$work/default" "cached=$work/cached" preload=/capstan mpi=capstan:
if [ -n "$previous" ]; then
    ours=$capstan capstan=$previous/build/src/tools/capstan
    mount_up "$work/last"
    capstan=$ours
    set -- "$@" "mount=$work/last"
fi

# The kernel, which checks who sets an ACL, learns the owner that another client has given a file.
touch "$work/default/given"
stat "$work/default/given" >/dev/null
"$capstan" chown $one /given
as_user $one /usr/bin/python3 -c 'import os, sys
os.removexattr(sys.argv[1], "system.posix_acl_access")' "$work/default/given" || fail "a new owner"

short=${CAPSTAN_TEST_SHORT:-0}
timeout 3600 /usr/bin/python3 -B "$top_srcdir/tests/posix/acls.py" --seed "${SEED:-${CAPSTAN_SEED:-$$}}" \
    --trees "${TREES:-$((short ? 16 : 200))}" --rounds "${ROUNDS:-$((short ? 4 : 8))}" \
    --preload "$preload" --accounts "$work" --homes "$work" "$local" "$@" ||
    fail "$(cat "$work/mount.log")"
