#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The order in which capstan sync publishes a checkpoint, as the log of s3_server.py has
# it; --watch beside files that never rest; and the job of doc/tiers.md, crashed and requeued.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"

s3_up
cluster_up
cd "$work"
head -c 9000001 /dev/zero >big

write() { # TEXT PATH...: in this order
    text=$1
    shift
    for path; do echo "$text" | cap put - "$path"; done
}

# What has changed the bucket since the log was emptied; an upload in parts at its end.
changes() {
    grep -v -e partNumber -e uploads= -e '^DELETE.*uploadId' "$s3/log" |
        sed -n 's,^\(PUT\|POST\):/bucket/[^/]*/\([^?:]*\).*,\2,p
            s,^DELETE:/bucket/[^/]*/\([^?:]*\).*,-\1,p' | tr '\n' ' '
}

has_changed() {
    [ "$(changes)" = "$1 " ]
}

published() {
    has_changed "$1" || fail "the bucket saw '$(changes)', not '$1'"
    : >"$s3/log"
}

# --- a plain sync -----------------------------------------------------------------
cap mkdir -p /run/last
cap put big /run/last/shard
write 1 /run/last/DONE /run/latest
syncs '3 0 0' -j 1 capstan:/run s3://bucket/run
published 'last/shard last/DONE latest'

cap put big /run/last/shard
write 2 /run/latest
faults 'partNumber=1 403'
refuses 1 'last/shard' sync capstan:/run s3://bucket/run
published latest
syncs '1 2 0' capstan:/run s3://bucket/run
published last/shard

# A directory that became a file, and the reverse
cap mv /run/last /last
write file /run/last
refuses 1 'last: is a directory on one side only' sync capstan:/run s3://bucket/run
syncs '1 1 2' --delete capstan:/run s3://bucket/run
syncs '2 0 0' s3://bucket/run capstan:/back
cap rm /run/last
cap mv /last /run/last
refuses 1 'last: is a directory on one side only' sync capstan:/run s3://bucket/run
syncs '2 1 1' --delete capstan:/run s3://bucket/run
syncs '1 0 0' s3://bucket/run/latest capstan:/one

# Another writer of the bucket, with a file of the same size
write 3 /back/latest
syncs '1 0 0' capstan:/back/latest s3://bucket/run
refuses 1 'latest: conflict' sync capstan:/run s3://bucket/run
syncs '1 0 0' s3://bucket/run/latest capstan:/one

# --- --watch ----------------------------------------------------------------------
cap mkdir /job /next /busy
cap put big /next/model
write 1 /next/optimizer /next/state
cap mv /next /job/last
watch capstan:/job s3://bucket/job
first=$watcher others=$watcher
trap 'kill -9 $others 2>/dev/null || :; sync_end' EXIT
cap commit --wait /job
syncs '3 0 0' s3://bucket/job capstan:/job-1

# A table grows all the time, beside a file that is rewritten for a while.
watch capstan:/busy busy
others="$others $watcher"
write 0 /busy/last.ckpt /busy/table
soon has_text 0 busy/table
(
    trap - EXIT
    for step in $(seq 1000); do
        [ "$step" -gt 9 ] || write "$step" /busy/last.ckpt
        write "$step" /busy/table
        [ ! -e rested ] || exit 0
        sleep 1
    done
) &
writer=$!
others="$others $writer"

# A directory is swapped. The bucket has both commits.
cap mkdir /next
cap put big /next/model
write 2 /next/optimizer /next/state
cap mv /job/last /old
cap mv /next /job/last
cap commit --wait /job
syncs '3 0 0' s3://bucket/job capstan:/job-2
holds /job-2/last/state 2
syncs '3 0 0' --commit 1 s3://bucket/job capstan:/job-3
holds /job-3/last/state 1
soon has_text 9 busy/last.ckpt
: >rested
wait "$writer"

# A watcher takes over from one that was killed.
kill -9 "$first"
watch capstan:/job s3://bucket/job
cap down --purge --root "$root"
watcher='' others=''

# --- the job of doc/tiers.md ------------------------------------------------------
mkdir -p job/bin job/lab/images
cd job
echo 1 >lab/images/a
sh "$top_srcdir/tests/transfer/tier_job.sh" "$top_srcdir" "$top_builddir" a 2
sed -i 's,s3://,,' job
cat >bin/mpirun <<'END'
#!/bin/sh
capstan get /run/step - && exit
echo 1 | capstan put - /run/step
exit 3
END
chmod +x bin/mpirun
for wanted in 3 0; do
    status=0
    env -u CAPSTAN_CLUSTER -u SLURM_JOB_ID CAPSTAN_ROOT="$root" \
        PATH="$PWD/bin:${capstan%/*}:$PATH" timeout 300 sh -e job </dev/null || status=$?
    [ $status = $wanted ] || fail "the job has ended with $status, not $wanted"
    has_text 1 lab/run7/step || fail "the checkpoint was not exported"
done
