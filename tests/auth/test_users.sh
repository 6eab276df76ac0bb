# SPDX-License-Identifier: BSD-3-Clause
# Two ordinary users of one machine, whom munged tells apart: commands, shells with the
# preload library, and a mount by root. What belongs to the first is not the second's.
. "$top_srcdir/tests/auth/users.sh"
need bash git

munge_up --servers 2
{ "$capstan" mkdir /one /two && "$capstan" chown $one:$one /one &&
    "$capstan" chmod 700 /one && "$capstan" chown $two:$two /two; } ||
    fail "directories for users"
mkdir "$work/one" "$work/two"
chown $one "$work/one"
chown $two "$work/two"
echo one >"$work/data"

# remember: what there is in /one, with all attributes. unchanged: it still is so.
remember() {
    "$capstan" find --json /one >"$work/before" || fail "find by root"
}
unchanged() {
    "$capstan" find --json /one | diff "$work/before" - ||
        fail "changed by another user"
}

# The command.
as_user $one "$capstan" put "$work/data" /one/file || fail "put by its owner"
as_user $one "$capstan" get /one/file "$work/one/back" || fail "get by its owner"
cmp "$work/data" "$work/one/back" || fail "other bytes"
as_user $two "$capstan" put "$work/data" /two/file || fail "put by the second user"
remember
denied="Permission denied"
refused "$denied" as_user $two "$capstan" ls /one
refused "$denied" as_user $two "$capstan" get /one/file "$work/two/stolen"
refused "$denied" as_user $two "$capstan" put "$work/data" /one/file
refused "$denied" as_user $two "$capstan" put "$work/data" /one/new
refused "$denied" as_user $two "$capstan" cp capstan:/one/file capstan:/two/copy
refused "$denied" as_user $two "$capstan" mv /one/file /two/moved
refused "$denied" as_user $two "$capstan" rm -r /one
refused "$denied" as_user $two "$capstan" mkdir /one/new
refused "not permitted" as_user $two "$capstan" chmod 777 /one
refused "not permitted" as_user $two "$capstan" chown $two /one
refused "ask as root" as_user $two "$capstan" fsck
refused "ask as root" as_user $two "$capstan" scrub
unchanged

# Programs that a shell starts inherit its directory and open files, which keep their
# rights; git writes by descriptors of files with mode 0444.
cat >"$work/shell" <<'END'
set -e
cd "/capstan/$1"
exec 3>log 4<file
chmod 0 log file
/bin/echo text >&3
/bin/cat <&4
(cd . && /bin/echo more >&3)
chmod 600 log file
/bin/cat log
export HOME="$PWD" GIT_CONFIG_NOSYSTEM=1
git init -q -b main tree
cd tree
git config user.name user
git config user.email user@localhost
cp ../file .
git add file
git commit -q -m "first"
git fsck --strict
git log --format=%s
stat -c %a .git/objects/??/* | sort -u
END
as_user $one env LD_PRELOAD="$preload" bash "$work/shell" one >"$work/out" 2>&1 ||
    fail "shell: $(cat "$work/out")"
printf '%s\n' one text more first 444 | diff - "$work/out" || fail "shell"
remember
refused "$denied" as_user $two env LD_PRELOAD="$preload" bash "$work/shell" one
for line in 'cat /capstan/one/file' 'echo x >/capstan/one/file' \
    'ls /capstan/one' 'rm -r /capstan/one' 'cp -r /capstan/one /capstan/two'; do
    refused "$denied" as_user $two env LD_PRELOAD="$preload" bash -c "$line"
done
unchanged

# A mount by root acts for whoever asks the kernel.
need_fuse
mount_up "$work/mnt"
as_user $one sh -c 'cd "$1" && cat file && git -C tree status --short &&
    echo by mount >new && rm -r tree' sh "$work/mnt/one" >"$work/out" 2>&1 ||
    fail "mount: $(cat "$work/out")"
[ "$(cat "$work/out")" = one ] || fail "mount: $(cat "$work/out")"
remember
refused "$denied" as_user $two cat "$work/mnt/one/file"
refused "$denied" as_user $two ls "$work/mnt/one"
refused "$denied" as_user $two touch "$work/mnt/one/file"
refused "$denied" as_user $two rm -r "$work/mnt/one"
as_user $two cp "$work/mnt/two/file" "$work/mnt/two/copy" || fail "mount by the second"
[ "$(stat -c %u "$work/mnt/one/new" "$work/mnt/two/copy" | tr '\n' ' ')" = \
    "$one $two " ] || fail "owners of new files"
unchanged

# A user's own mount caches under grants, and has no more rights for that. The capabilities stand
# in for fusermount3.
own=$work/two/mnt caps=+sys_admin,+dac_override
mkdir "$own"
as_user $two --inh-caps=$caps --ambient-caps=$caps "$capstan" mount --log "$work/two/log" "$own" ||
    fail "a user's mount"
trap 'umount "$own"; end_users' EXIT
mkdir -m 755 "$work/mnt/set"
for i in $(seq 60); do echo "$i" >"$work/mnt/set/$i"; done
chmod 644 "$work/mnt/set"/*
is_cached() {
    before=$(counter requests)
    as_user $two sh -c 'cd "$1" && cat $(seq 60)' sh "$own/set" >"$work/out"
    seq 60 | cmp - "$work/out" || fail "other bytes on a user's mount"
    [ $(($(counter requests) - before)) -lt 40 ]
}
soon is_cached
echo new >"$work/mnt/set/1"
[ "$(as_user $two cat "$own/set/1")" = new ] || fail "a user's mount is stale"
chmod 600 "$work/mnt/set/2"
refused "$denied" as_user $two cat "$own/set/2"
chmod 700 "$work/mnt/set"
refused "$denied" as_user $two cat "$own/set/3"
refused "$denied" as_user $two ls "$own/one"
as_user $two sh -ec 'cd "$1"; mkdir -m 500 own; ls own; chmod 700 own; cp file own; mv own/file own/b
    cmp file own/b; rm -r own' sh "$own/two" || fail "changes through a user's mount"
unchanged
