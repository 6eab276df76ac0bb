# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2154
# OrangeFS and CephFS for filesystems.sh, each set up as its own documentation advises.
#
# OrangeFS is an installation of yours, with pvfs2fuse: on PATH, or with its prefix in ORANGEFS. Open MPI's
# ROMIO needs the driver pvfs2. If only another build has it, ORANGEFS_MCA names that build's directory of components.
[ -z "${ORANGEFS:-}" ] || PATH=$ORANGEFS/bin:$ORANGEFS/sbin:$PATH

# Both servers hold names and data. The settings are those of pvfs2-genconfig: names are synced at once, and data
# by a flush. The tuning guide advises one data file for small files, which the directory `small` has.
# Benchmarks that have a faster way than pvfs2fuse set orangefs_is_unmounted, so that no call can take the slow one.
start_orangefs() {
    local h servers spec
    servers=$(address h1),$(address h2) spec=tcp://$(address h1):3334/orangefs
    pvfs2-genconfig --quiet --protocol tcp --ioservers "$servers" --metaservers "$servers" \
        --storage "$HOSTS_STATE/disk/data" --metadata "$HOSTS_STATE/disk/meta" \
        --logfile "$HOSTS_STATE/disk/log" "$data/fs.conf"
    for h in h1 h2; do
        on $h pvfs2-server -f -a "$(address $h)" "$data/fs.conf"
        on $h pvfs2-server -a "$(address $h)" "$data/fs.conf"
    done
    export PVFS2TAB_FILE=$data/tab
    echo "$spec $mnt pvfs2 defaults,noauto 0 0" >"$PVFS2TAB_FILE"
    until_ok on h3 timeout 10 pvfs2-mkdir -m 777 "$mnt/small"
    on h3 pvfs2-xattr -s -k user.pvfs2.num_dfiles -v 1 "$mnt/small"
    [ -n "${orangefs_is_unmounted:-}" ] || for h in h3 h4; do on $h pvfs2fuse "$mnt"; done
}

# One monitor, one MDS, and two OSDs with BlueStore's settings for SSDs. Logs are off, as the guide to logging advises.
start_cephfs() {
    local id h
    id=$(cat /proc/sys/kernel/random/uuid)
    export CEPH_CONF=$data/ceph.conf
    cat >"$CEPH_CONF" <<END
[global]
fsid = $id
mon host = $(address h1)
public network = $(address h1 | cut -d. -f1-3).0/24
auth cluster required = none
auth service required = none
auth client required = none
osd pool default size = 1
osd pool default pg autoscale mode = off
osd class update on start = false
bluestore block size = 3G
bluestore block create = true
bluestore debug enforce settings = ssd
osd op num shards = 8
osd op num threads per shard = 2
osd memory target = 1G
run dir = $data
keyring = $data/keyring
log file = $data/\$name.log
mon cluster log file = $data/cluster.log
mon data = $data/mon
osd data = $data/osd\$id
mds data = $data/mds
$(printf 'debug %s = 0/0\n' ms osd mds client bluestore bluefs bdev rocksdb auth monc objecter)
[client]
admin socket =
log file =
END
    mkdir "$data"/{mon,mds,osd0,osd1}
    touch "$data/keyring"
    monmaptool --create --add a "$(address h1)" --fsid "$id" "$data/monmap"
    on h1 ceph-mon --mkfs -i a --monmap "$data/monmap"
    on h1 ceph-mon -i a
    on h1 ceph mon enable-msgr2
    for h in 0 1; do
        id=$(cat /proc/sys/kernel/random/uuid)
        on h1 ceph osd new "$id"
        on h$((h + 1)) ceph-osd -i $h --mkfs --osd-uuid "$id"
        until_ok on h$((h + 1)) ceph-osd -i $h # the monitor sometimes refuses its first command
    done
    on h1 ceph osd pool create data 32
    on h1 ceph osd pool create names 16
    on h1 ceph fs new fs names data
    on h2 ceph-mds -i a
    until_ok on h1 sh -c 'ceph mds stat | grep up:active'
    mount_cephfs
}

mount_cephfs() { for h in h3 h4; do on $h ceph-fuse -c "$data/ceph.conf" "$mnt"; done; }
