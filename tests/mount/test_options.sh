#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The options of capstan mount, and those of fstab, which mount(8) gives to the helper.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
cluster_up --servers 1
mnt=$work/mnt
mkdir "$mnt"
mounts=$mnt

helper() {
    PATH=${capstan%/*}:$PATH sh "$top_srcdir/src/build/install/mount.fuse.capstan" capstan "$mnt" "$@"
}

# has_flags FLAG...: in the mount table
has_flags() {
    for flag in "$@"; do
        grep " $mnt " /proc/mounts | grep -q "[ ,]${flag}[ ,]" ||
            fail "no $flag: $(grep " $mnt " /proc/mounts)"
    done
}

# Every option of --help is known to the helper, which here runs a program that only succeeds.
mkdir "$work/bin"
printf '#!/bin/sh\n' >"$work/bin/capstan"
chmod +x "$work/bin/capstan"
"$capstan" mount --help | sed -n 's/^ *\(-., \)\{0,1\}--\([a-z-]*\)\([ =][A-Z]\)\{0,1\}.*/\2\3/p' |
    sed 's/ [A-Z]/=/' | grep -v '^help$\|^options=' >"$work/options"
grep -q '^close-to-open$' "$work/options" || fail "no options in --help"
while read -r option; do
    (capstan=$work/bin/capstan && helper -o "$option") || fail "fstab cannot have $option"
done <"$work/options"

helper -o rw,noexec,nosuid,nodev,user=somebody,_netdev,relatime,noatime,close-to-open,cache=0.5
has_flags rw noexec nosuid nodev noatime
: >"$mnt/file"
if [ "$(id -u)" = 0 ]; then
    helper -o remount,ro,nosuid,close-to-open
    has_flags ro nosuid
else
    echo "left out: a remount, which needs root"
fi
"$capstan" umount "$mnt"
! helper -o ro,nothing 2>"$work/out" && grep -q "nothing is not known" "$work/out" ||
    fail "an unknown option"
helper -s -o ro,nothing
has_flags ro nodev nosuid
! touch "$mnt/file" 2>/dev/null || fail "a read-only mount is written"
"$capstan" umount "$mnt"
if [ "$(id -u)" = 0 ]; then
    helper -o suid
    ! grep " $mnt .*nosuid" /proc/mounts || fail "the option suid does not count"
    "$capstan" umount "$mnt"
fi

# A relative log lies in the caller's directory. One that cannot be opened is named.
mkdir "$work/logs"
(cd "$work" && "$capstan" mount --log logs/a.log mnt) || fail "mount --log"
[ -f "$work/logs/a.log" ] || fail "the log is not in the working directory"
"$capstan" umount "$mnt"
gives 0 "no log is written: No such file" mount --log "$work/none/a.log" "$mnt"
"$capstan" umount "$mnt"

# sees SECONDS: prints whether fstat shows another client's change at once
sees() {
    mount_up "$mnt" --close-to-open --cache "$1"
    python3 - "$capstan" "$mnt/file" <<'END'
import os, subprocess, sys
fd = os.open(sys.argv[2], os.O_RDONLY)
before = os.fstat(fd).st_size
subprocess.run([sys.argv[1], "chmod", "600", "/file"], check=True)
print(os.fstat(fd).st_mode & 0o777 == 0o600)
os.fchmod(fd, 0o644)
END
    "$capstan" umount "$mnt"
}
[ "$(sees 0)" = True ] || fail "--cache 0 caches"
[ "$(sees 999.5)" = True ] || fail "--cache 999.5 hides a change"

set +e
[ "$(sees 1k)" = True ] || fail "--cache 1k hides a change"
gives 2 "not a number" mount --cache -1 "$mnt"
gives 2 "not a number" mount --cache 1.2.3 "$mnt"
gives 2 "'allow_root' is not known" mount -o ro,allow_root "$mnt"

# A mount from fstab waits for late servers.
"$capstan" down || fail "down"
gives 1 "nothing listens" mount --wait 1 "$mnt"
helper -o defaults 2>"$work/late" &
waiting=$!
until grep -q "waiting up to 55 s" "$work/late"; do
    kill -0 $waiting || fail "the mount has not waited: $(cat "$work/late")"
    sleep 0.1
done
"$capstan" up >/dev/null || fail "up"
wait $waiting && [ -e "$mnt/file" ] || fail "no mount after the servers' start: $(cat "$work/late")"
"$capstan" umount "$mnt"
