# SPDX-License-Identifier: BSD-3-Clause
# A cluster of version 0.5 (commit 8a0c708e, disk format 5) opens whole:
# four servers, two copies, a coded file, a tree in the trash, two runs of a
# backup, a converted dataset and a checkpoint. This release adds servers with slice targets, and
# codes files. The map in etcd names
# /srv/sample and fixed ports, so the test has its own mounts and network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
sample=$top_srcdir/tests/released/sample-0.5
. "$top_srcdir/tests/released/samples.sh"
root=/srv/sample/cluster
unpack_at_srv

# codes_on_new SERVER K: it gets a slice target, and /new/SERVER has a slice there
codes_on_new() {
    gives 0 "" server add "$1" --root "$root" --wait 100
    gives 0 "1 of them new" ec enable --data-slices "$2"
    gives 0 "" mkdir -p /new
    gives 0 "" put "$work/new" "/new/$1"
    gives 0 "" ec encode "/new/$1"
    gives 0 "$2+2 of" stat "/new/$1"
    "$capstan" get "/new/$1" - | cmp - "$work/new" || fail "/new/$1 has other bytes"
}

head -c 3000000 /dev/urandom >"$work/new"
migrates
is_whole "after the first start"
loads capstan:/set 24 capstan:/checkpoint 'len(state) > 0'
gives 0 "" backup --verify /srv/sample/backup
gives 0 "" backup --restore --to /new /srv/sample/backup
gives 0 "" get -r /new/data "$work/data"
(cd "$work" && grep ' \./data/' "$sample/sha256" | sha256sum --quiet -c) || fail "the backup"

codes_on_new s5 3
gives 0 "" balance
gives 0 "" rm -r /new
changes_copies 4
codes_on_new s6 4
gives 0 '"is_upgrading": false' upgrade --json
gives 0 "" undelete /gone
gives 0 "" get -r /gone "$work/gone"
gives 0 "" fsck
