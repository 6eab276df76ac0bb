# SPDX-License-Identifier: BSD-3-Clause
# Without --log a mount writes to syslog. The test has a /dev of its own, with its own /dev/log.
# shellcheck disable=SC2154 # the library sets work, root and capstan
. "$top_srcdir/tests/lib/common.sh"
own_mounts
case ${TMPDIR:-} in /dev/*) unset TMPDIR ;; esac
. "$top_srcdir/tests/posix/lib.sh"
need_fuse
need python3

mkdir "$work/dev" "$work/mnt"
mount -t tmpfs capstan-test "$work/dev" || fail "no tmpfs"
for name in null zero urandom fuse; do
    touch "$work/dev/$name" && mount --bind /dev/$name "$work/dev/$name" || fail "/dev/$name"
done
mkdir "$work/dev/shm" && mount --rbind /dev/shm "$work/dev/shm" &&
    mount --no-mtab --move "$work/dev" /dev || fail "no /dev of its own"

cluster_up
mounts=$work/mnt
python3 - "$capstan" "$root" "$work/mnt" <<'END' || fail "syslog"
import contextlib, re, socket, subprocess, sys

capstan, root, mnt = sys.argv[1:]
log = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
log.bind("/dev/log")
log.settimeout(120)
subprocess.run([capstan, "mount", "--root", root, mnt], check=True)
open(mnt + "/f", "w").close()
subprocess.run([capstan, "seal", "/f"], check=True)
for _ in range(2000):  # more than socket and pipe hold: the mount must not wait for a reader
    with contextlib.suppress(PermissionError):
        open(mnt + "/f", "a")
while "sealed" not in (line := log.recv(4096).decode()):
    pass
assert re.match(rf"<28>.* capstan-fuse\[\d+\]: /.*/mnt: inode \w+ is sealed", line), line
END
