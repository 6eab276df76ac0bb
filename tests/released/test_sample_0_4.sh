# SPDX-License-Identifier: BSD-3-Clause
# A cluster of version 0.4 (commit c427c213, disk format 4) opens whole:
# three servers, two copies, packs, a wide directory, a hard link, a sparse
# file, a quota, a read-only clone, absent files with their repositories and movers, a dataset
# and a checkpoint. The map in etcd names /srv/sample and fixed ports, so the test has its
# own mounts and network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
sample=$top_srcdir/tests/released/sample-0.4
. "$top_srcdir/tests/released/samples.sh"
root=/srv/sample/cluster
unpack_at_srv

migrates
is_whole "after the first start"
loads capstan:/set 24 capstan:/checkpoint 'len(state) > 0'

if [ "${CAPSTAN_TEST_SHORT:-0}" = 1 ]; then
    echo "left out of a short run: a restart, handovers and another server"
else
    changes_copies 5
    grows s4
fi
