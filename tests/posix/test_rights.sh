#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The checks of permissions that the kernel leaves to root's mount, in either mode.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

[ "$(id -u)" = 0 ] || skip "other users need root"
need setpriv
need_fuse
chmod 755 "$work"
setpriv --reuid 52000 --clear-groups test -x "$work" || skip "other users cannot reach $work"
cluster_up --servers 2

# runs MODE GROUPS USER: user 52000 runs a program of root and group 9000 as USER, or is "refused"
runs() {
    install -m "$1" -g 9000 "$(command -v id)" "$mnt/program"
    got=$(setpriv --reuid 52000 --regid 52000 --groups "$2" env "$mnt/program" -u 2>/dev/null ||
        echo refused)
    [ "$got" = "$3" ] || fail "$mnt: mode $1, groups $2: $got, not $3"
}

mount_up "$work/default"
mount_up "$work/cached" --close-to-open
for mnt in "$work/default" "$work/cached"; do
    runs 0755 1 52000
    runs 0711 1 52000
    runs 0744 1 refused
    runs 0705 9000 refused
    runs 4754 1 refused
    runs 4710 1,9000 0
    chmod 711 "$mnt/program"
    ! setpriv --reuid 52000 --clear-groups cat "$mnt/program" >/dev/null 2>&1 ||
        fail "$mnt: a program is read without an r bit"
done
