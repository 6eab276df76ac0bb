#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# setfacl, getfacl, ls, cp -a, rsync -A and tar --acls on a mount and under the preload library.
# The same commands in a local directory give what is expected.
# shellcheck disable=SC2154,SC2016 # the libraries set work and local; inner shells expand
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/posix/acl_lib.sh"

need_fuse
need rsync tar
find_local end_mounts
cluster_up --servers 2
mount_up "$work/mnt"
acl_tree "$local/tree" || fail "the local tree"

# script TREE DIR BACK: copy TREE into DIR, change it there, and copy it to BACK. A part of DIR
# has a default ACL, which the copies must not keep.
cat >"$work/script" <<'END'
mkdir "$2" "$2/in" "$3"
setfacl -m d:u:1002:rwx "$2/in"
cd "$2"
cp -a "$1" in/cp
rsync -aA "$1/" in/rsync
mkdir in/tar
tar --acls -C "$1" -cf - . | tar --acls -C in/tar -xpf -
cp -r "$1" in/inherited

cp -a in/cp changed
setfacl -R -m u:1003:rX changed
setfacl -x u:1001 changed/guest
setfacl -b changed/masked
setfacl -k changed/project
chmod g-w changed/large
cp -a changed restored
(cd in/cp && getfacl -R .) >"$3.saved"
(cd restored && setfacl --restore="$3.saved")
ls -ld changed/* | cut -c 1-11 >"$3.listed"

cp -a changed "$3/cp"
rsync -aA changed/ "$3/rsync"
mkdir "$3/tar"
tar --acls -C changed -cf - . | tar --acls -C "$3/tar" -xpf -
END
sh -e "$work/script" "$local/tree" "$local/wanted" "$local/back" || fail "in a local directory"
same_rights "$local/tree" "$local/wanted/in/cp"
grep -q + "$local/back.listed" || fail "ls marks no ACL"

# check NAME DIR RUN
check() {
    $3 sh -e "$work/script" "$local/tree" "$2" "$local/$1" 2>"$work/said" &&
        [ ! -s "$work/said" ] || fail "$1: $(cat "$work/said")"
    same_rights "$local/wanted" "$2" "$3"
    same_rights "$local/back" "$local/$1"
    diff "$local/back.listed" "$local/$1.listed" || fail "$1: ls -l"
}

check mount "$work/mnt/mount" env
check preload /capstan/preload preloaded
same_rights "$local/wanted" "$work/mnt/preload"
