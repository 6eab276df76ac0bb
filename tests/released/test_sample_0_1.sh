# SPDX-License-Identifier: BSD-3-Clause
# A cluster of version 0.1 (commit 87e1dc6) with a packed dataset and a checkpoint opens
# whole: two servers with two targets each.
sample=$top_srcdir/tests/released/sample-0.1
. "$top_srcdir/tests/released/samples.sh"

mkdir "$root"
tar -xJf "$sample/store.tar.xz" --no-same-owner -C "$root"
sed -i "s|@ROOT@|$root|" "$root/cluster.yaml"
new_ports "$root/cluster.yaml"
migrates
is_whole "after the first start"
loads capstan:/packed 43 capstan:/ckpt \
    'list(state["b"]) == list(range(7)) and list(state["w"].flat) == list(range(8000))'

gets_targets 6

# It has no etcd yet. Moves try other ports if theirs are taken, which may take a while.
if [ "${CAPSTAN_TEST_SHORT:-0}" != 1 ] && command -v etcd >/dev/null; then
    grows s3
else
    echo "left out of a short run: another server, which also needs etcd"
fi
