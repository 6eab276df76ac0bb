#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The checks of permissions that the kernel leaves to root's mount, in either mode.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

[ "$(id -u)" = 0 ] || skip "other users need root"
need setpriv python3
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

# drops STATEMENT: by it a member of the group changes a colleague's program, open as `fd`
drops() {
    python3 - "$mnt/program" "$1" <<'END' || fail "$mnt: $1"
import os, struct, sys
path = sys.argv[1]
with open(path, "w") as file:
    file.write("old")
os.chown(path, 52001, 9000)
os.chmod(path, 0o6775)
os.setxattr(path, "security.capability", struct.pack("5I", 0x2000000, 1, 0, 0, 0))
if os.fork() == 0:
    os.setgroups([9000])
    os.setuid(52000)
    fd = os.open(path, os.O_RDWR)
    exec(sys.argv[2])
    os.close(fd)
    os._exit(0)
assert os.wait()[1] == 0
assert os.stat(path).st_mode & 0o7777 == 0o775, os.stat(path)
assert os.stat(path).st_size == 0 or not os.listxattr(path)
END
}

mount_up "$work/default" -o suid
mount_up "$work/cached" --close-to-open -o suid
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
    drops 'os.write(fd, b"new")'
    drops 'os.write(os.open(path, os.O_WRONLY | os.O_APPEND), b"new")'
    drops 'os.ftruncate(fd, 1)'
    drops 'os.truncate(path, 1)'
    drops 'os.open(path, os.O_WRONLY | os.O_TRUNC)'
    drops 'os.posix_fallocate(fd, 0, 9)'
    chmod 4755 "$mnt/program"
    ! setpriv --reuid 52000 --clear-groups chmod u-s "$mnt/program" 2>/dev/null ||
        fail "$mnt: a user who may not write clears the setuid bit"
done
