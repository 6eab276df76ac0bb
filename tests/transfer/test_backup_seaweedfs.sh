#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan backup against a real S3 server, in a network namespace that has only loopback:
# the model, and a whole tree in a bucket with Object Lock.
set -eu
. "$top_srcdir/tests/lib/common.sh"
. "$top_srcdir/tests/lib/conda.sh"
conda_env seaweedfs || {
    echo "skipped: $conda_lacks"
    exit 77
}
need_isolation
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/transfer/backup_lib.sh"
tree=$top_srcdir/tests/transfer/backup_tree.py

seaweedfs_up
export AWS_SECRET_ACCESS_KEY=the-secret
cluster_up --servers 2 --targets 2

is_ready() {
    AWS_MAX_ATTEMPTS=1 "$capstan" backup s3://typo/x 2>&1 | grep -q NoSuchBucket
}

soon is_ready
printf 's3.bucket.create -name %s\n' bucket 'locked -withLock' |
    timeout 300 "$weed" shell -master=127.0.0.1:9333
backup_model 's3://bucket/back up'

inside python3 "$tree" make /capstan/t
inside python3 "$tree" picture /capstan/t >"$work/before"
counts 0 '' s3://locked /t
counts 0 'copied=0 unchanged=20' s3://locked /t
new_cluster
counts 0 restored=20 --restore s3://locked
inside python3 "$tree" picture /capstan/t | diff "$work/before" - || fail "the tree differs"
