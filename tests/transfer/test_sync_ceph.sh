#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan sync, import and tier against Ceph's gateway, with one monitor and one disk in
# memory, in a network namespace that has only loopback.
set -eu
. "$top_srcdir/tests/lib/common.sh"
for program in ceph-mon ceph-osd monmaptool radosgw radosgw-admin curl; do
    command -v $program >/dev/null || {
        echo "skipped: no $program; Debian has radosgw, ceph-mon and ceph-osd"
        exit 77
    }
done
need_isolation
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"

ceph=$work/ceph fsid=0c5a7a40-0000-4000-8000-000000000001 daemons=
mkdir -p "$ceph/mon" "$ceph/osd" "$ceph/rgw"
cd "$work"
export CEPH_CONF="$ceph/ceph.conf"
cat >"$CEPH_CONF" <<END
[global]
fsid = $fsid
mon host = v2:127.0.0.1:3300
public addr = 127.0.0.1
cluster addr = 127.0.0.1
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = $ceph
crash dir = $ceph
admin socket =
log file = $ceph/\$name.log
mon cluster log file = $ceph/cluster.log
mon data = $ceph/mon
mon data avail crit = 0
osd data = $ceph/osd
osd objectstore = memstore
osd crush chooseleaf type = 0
osd pool default size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd pool default pg autoscale mode = off
rgw data = $ceph/rgw
rgw frontends = beast endpoint=127.0.0.1:7480
rgw thread pool size = 16
END

start() {
    "$@" -f >>"$ceph/said" 2>&1 &
    daemons="$daemons $!"
}
trap 'kill -9 $daemons 2>/dev/null || :; sync_end' EXIT
monmaptool --create --fsid $fsid --addv a '[v2:127.0.0.1:3300]' "$ceph/map"
ceph-mon --mkfs -i a --monmap "$ceph/map"
start ceph-mon -i a
timeout 300 ceph osd create
timeout 300 ceph-osd -i 0 --mkfs
start ceph-osd -i 0
timeout 300 radosgw-admin user create --uid user --display-name user --access-key user \
    --secret-key the-secret >/dev/null
start radosgw

export AWS_ENDPOINT_URL=http://127.0.0.1:7480 AWS_ACCESS_KEY_ID=user AWS_SECRET_ACCESS_KEY=the-secret
soon curl -sf -o /dev/null -X PUT --aws-sigv4 aws:amz:us-east-1:s3 \
    -u user:the-secret -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$AWS_ENDPOINT_URL/bucket"
cluster_up
with AWS_SECRET_ACCESS_KEY=wrong refuses 1 '403 SignatureDoesNotMatch' sync s3://bucket capstan:/x
refuses 1 '404 NoSuchBucket' sync s3://typo capstan:/x
s3_round_trip 's3://bucket/pre fix'

# A checkpoint is overwritten, with a file in parts.
mkdir run
for step in 1 2 3; do
    head -c 9000001 /dev/urandom >run/big
    echo "$step" | tee run/small >run/latest
    syncs '3 0 0' run capstan:/run
    syncs '3 0 0' capstan:/run s3://bucket/run
    syncs '3 0 0' s3://bucket/run capstan:/restored
    for name in big small latest; do reads /restored/$name run/$name; done
done

# Another writer's file stays.
echo theirs | cap put - /restored/small
syncs '1 2 0' capstan:/restored s3://bucket/run
echo ours | cap put - /run/small
refuses 1 'small: conflict' sync capstan:/run s3://bucket/run

s3_tiers s3://bucket/tiers
