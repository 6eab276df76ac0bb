# SPDX-License-Identifier: BSD-3-Clause
# A cluster of version 0.2 (commit d7fdc20) opens whole, on either copy of each target:
# three servers, two copies of which one was moved, etcd's data, a throw-away secret, a
# packed dataset and a checkpoint. The map in etcd names /srv/sample and fixed ports, so
# the test has its own mounts and network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
sample=$top_srcdir/tests/released/sample-0.2
. "$top_srcdir/tests/released/samples.sh"
root=/srv/sample
unpack_at_srv

migrates
"$capstan" target show 1 | grep "s3 .*/copy-1.1" || fail "the moved copy is not there"
is_whole "after the first start"
loads capstan:/set 24 capstan:/checkpoint 'state["epoch"] == 7'

"$capstan" down --root "$root" || fail "down"
cluster_up
all_in_sync
is_whole "after the second start"
for id in 1 2 3; do
    "$capstan" target handover $id || fail "handover of target $id"
done
all_in_sync
is_whole "on the other copies"

grows s4
if [ "${CAPSTAN_TEST_SHORT:-0}" = 1 ]; then
    echo "left out of a short run: more targets"
else
    gets_targets 8
fi
