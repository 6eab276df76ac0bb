#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan sync, import and tier against a real S3 server, in a network namespace that
# has only loopback: so its usual ports are free.
set -eu
. "$top_srcdir/tests/lib/common.sh"
. "$top_srcdir/tests/lib/conda.sh"
conda_env seaweedfs || {
    echo "skipped: $conda_lacks"
    exit 77
}
need_isolation
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"

seaweedfs_up
cluster_up

is_ready() {
    AWS_MAX_ATTEMPTS=1 "$capstan" sync s3://bucket capstan:/x 2>&1 | grep -q answers
}

# Without an identity it would accept everybody.
export AWS_SECRET_ACCESS_KEY=wrong
soon is_ready
echo 's3.bucket.create -name bucket' | timeout 300 "$weed" shell -master=127.0.0.1:9333
refuses 1 '403 SignatureDoesNotMatch' sync s3://bucket capstan:/x
refuses 1 '403 AccessDenied' sync --anonymous s3://bucket capstan:/x
export AWS_SECRET_ACCESS_KEY=the-secret
refuses 1 '404 NoSuchBucket' sync s3://typo capstan:/x
s3_round_trip 's3://bucket/pre fix'

# More than a page
mkdir "$work/pages"
for i in $(seq 1100); do echo "$i" >"$work/pages/f+$i"; done
syncs '1100 0 0' "$work/pages" capstan:/pages
syncs '1100 0 0' capstan:/pages s3://bucket/pages
syncs '0 1100 0' s3://bucket/pages capstan:/pages

watch capstan:/tree 's3://bucket/pre fix'
put first /tree/last
number=$(cap commit --wait /tree)
cap put "$work/tree/big" /tree/last
cap down --root "$root"
watcher=
cluster_up
syncs '0 12 0' --verify 's3://bucket/pre fix' capstan:/tree
# The store has copied the replaced object for the commit before.
cap commits --commit "${number#commit }" 's3://bucket/pre fix'

s3_tiers s3://bucket/tiers

# The job of doc/tiers.md, as it stands
echo 's3.bucket.create -name lab' | timeout 300 "$weed" shell -master=127.0.0.1:9333
syncs '4 0 0' capstan:/source s3://lab/images
cap down --root "$root" --purge
mkdir "$work/job"
cd "$work/job"
sh "$top_srcdir/tests/transfer/tier_job.sh" "$top_srcdir" "$top_builddir" big "$big"
env -u CAPSTAN_CLUSTER -u SLURM_JOB_ID CAPSTAN_ROOT="$root" PATH="${capstan%/*}:$PATH" \
    timeout 300 sh -e job </dev/null || fail "the job of doc/tiers.md"
cluster_up
syncs '1 0 0' s3://lab/run7 capstan:/exported
[ "$(cap get /exported/checkpoint -)" = trained ] || fail "the checkpoint was not exported"
