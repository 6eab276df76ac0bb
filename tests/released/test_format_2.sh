# SPDX-License-Identifier: BSD-3-Clause
# A cluster that version 0.1.0 left behind (commit 87e1dc6, disk format 2) opens
# with all names and data. Its targets kept no list of the cluster's targets: they
# get one at their first start here, and only from a cluster file that fits.
. "$top_srcdir/tests/cluster/lib.sh"

sample=$top_srcdir/tests/released/format-2

unpack() {
    rm -rf "$root"
    mkdir "$root"
    tar -xJf "$sample.tar.xz" -C "$root"
    sed -i "s|@ROOT@|$root|" "$root/cluster.yaml"
    new_ports "$root/cluster.yaml"
    mkdir "$root/s2/t3" # of a target that was never used
}

# A target too many: it was never used.
unpack
cp "$root/cluster.yaml" "$work/right.yaml"
cat >>"$root/cluster.yaml" <<END
      - id: 5
        service: "39999"
        directory: '$root/s2/t3'
END
up_refused "target 5 was never used"
cp "$work/right.yaml" "$root/cluster.yaml"

# One too few: names and stripes of the others lead to it.
sed -i '/- id: 4/,$d' "$root/cluster.yaml"
up_refused "target 4, which the cluster file does not list"
cp "$work/right.yaml" "$root/cluster.yaml"

# check_and_stop WHEN
check_and_stop() {
    "$capstan" fsck || fail "fsck $1"
    mkdir -p "$work/mnt"
    [ -w /dev/fuse ] || skip "no /dev/fuse"
    "$capstan" mount "$work/mnt" || fail mount
    python3 "$top_srcdir/tests/released/listing.py" "$work/mnt" >"$work/listing"
    "$capstan" umount "$work/mnt" || fail umount
    diff "$sample.txt" "$work/listing" || fail "not what was stored"
    "$capstan" scrub || fail scrub
    "$capstan" down
}

for start in first second; do
    cluster_up
    check_and_stop "after the $start start"
done

# The list is kept: now it is compared with that.
sed -i '/- id: 4/,$d' "$root/cluster.yaml"
up_refused "only one side has target 4"

# It gets second copies at its first start, and these have everything.
command -v etcd >/dev/null || { echo "left out: copies, without etcd"; exit 0; }
unpack
cluster_up --copies 2
for id in 1 2 3 4; do
    tries=0
    until "$capstan" target show $id >/dev/null; do
        tries=$((tries + 1))
        [ $tries -lt 300 ] || fail "the copy of target $id is not in sync"
        sleep 0.2
    done
    "$capstan" target handover $id || fail "handover of target $id"
done
check_and_stop "on second copies"
