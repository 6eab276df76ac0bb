# SPDX-License-Identifier: BSD-3-Clause
# A cluster of version 0.5 (commit 8a0c708e, disk format 5) opens whole, before and after
# `upgrade finish': four servers, two copies, a coded file, a tree in the trash, two runs of a
# backup, a converted dataset and a checkpoint. Before the finish this release adds a server with
# a slice target and codes a file, and 0.5 takes the cluster back. The map in etcd names
# /srv/sample and fixed ports, so the test has its own mounts and network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/lib/previous.sh"
previous_build "$top_srcdir" 0.5.0 || case $? in
77) echo "left out: the way back: $previous_lacks"; previous= ;;
*) echo "FAIL: $previous_lacks"; exit 1 ;;
esac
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

old() {
    env -u LD_LIBRARY_PATH "$previous/build/src/tools/capstan" "$@"
}

head -c 3000000 /dev/urandom >"$work/new"
cluster_up
all_in_sync
gives 0 "The upgrade is not finished" status
gives 0 '"level": 2' upgrade --json
is_whole "after the first start"
loads capstan:/set 24 capstan:/checkpoint 'len(state) > 0'
gives 0 "" backup --verify /srv/sample/backup
gives 0 "" backup --restore --to /new /srv/sample/backup
gives 0 "" get -r /new/data "$work/data"
(cd "$work" && grep ' \./data/' "$sample/sha256" | sha256sum --quiet -c) || fail "the backup"

echo "--- the way back"
codes_on_new s5 3
gives 0 "" balance
gives 0 "" rm /new/s5
gives 0 '"level": 2' upgrade --json
if [ -n "$previous" ]; then
    gives 0 "" down --root "$root"
    old up --root "$root" --wait 100 || fail "0.5 does not come back"
    capstan=old all_in_sync
    gives 0 "Servers of release 0.5.0: " upgrade
    ! grep "Servers of release $THIS_RELEASE" "$work/said" || fail "a new server is left"
    old undelete /new/s5 && old get /new/s5 - | cmp - "$work/new" || fail "the new file"
    old fsck || fail "the fsck of 0.5"
    gives 1 "still runs release 0.5.0" upgrade finish
    gives 0 "" down --root "$root"
    cluster_up
    all_in_sync
fi

echo "--- the new level"
gives 0 "" rm -r /new
finishes_upgrade
changes_copies 4
codes_on_new s6 4
gives 0 '"is_upgrading": false' upgrade --json
gives 0 "" undelete /gone
gives 0 "" get -r /gone "$work/gone"
gives 0 "" fsck
