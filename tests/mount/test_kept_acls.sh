#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# kept_acls.py on root's mounts of both modes, and the manual's example of ACLs.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/lib/example.sh"

[ "$(id -u)" = 0 ] || skip "other users need root"
need setpriv setfacl python3
need_fuse
chmod 755 "$work"
setpriv --reuid 52000 --clear-groups test -x "$work" || skip "other users cannot reach $work"
cluster_up --servers 2
mount_up "$work/other"
mount_up "$work/default"
mount_up "$work/cached" --close-to-open

example doc/operations.md ACLs 1 |
    sed "s|mnt/|$work/other/|; s/physics/9000/; s/guest/52000/g" | sh -e
(umask 077 && echo result >"$work/default/project/file")
[ "$(setpriv --reuid 52000 --clear-groups cat "$work/cached/project/file")" = result ] ||
    fail "the guest cannot read"
[ "$(stat -c '%a %g' "$work/cached/project/file")" = "660 9000" ] || fail "the group cannot write"

# shellcheck disable=SC2012 # ls is what is tested
preloaded ls -l /capstan/project/file | grep -q '^-rw-rw----+' || fail "ls marks no ACL"

for mnt in default cached; do
    CAPSTAN_ROOT=$root python3 "$top_srcdir/tests/mount/kept_acls.py" "$capstan" "$work/$mnt" "$work/other" ||
        fail "$mnt: $(cat "$work/mount.log")"
done
