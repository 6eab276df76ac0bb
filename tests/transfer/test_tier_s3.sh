#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan import, tier and mover against s3_server.py, with faults in the middle of a file.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"

s3_up
cluster_up
url=s3://bucket/tiers
s3_tiers $url

# A fetch that stands still holds up no other. Its mover is then replaced.
faults 'big:bytes=8 hold'
reads /cold/big "$work/source/big" &
reader=$!
soon test -e "$s3/held"
reads '/cold/a b/é+1' "$work/source/a b/é+1"
soon sh -c "'$capstan' status | grep -q 'under way, readers wait'"
with AWS_MAX_ATTEMPTS=2 cap mover --background $url
rm "$s3/held"
wait $reader || fail "a reader has not outlasted its mover"

cap tier release /cold
faults 'big:bytes=8 replace'
refuses 1 'capstan import' tier fetch /cold/big
faults 'big:bytes=8 503' 'big:bytes=8 503'
refuses 1 '503 SlowDown' tier fetch /cold/big
must_be absent /cold/big
faults 'big:bytes=8 cut'
reads /cold/big "$work/source/big"

# Small files go in batches. One that stands still holds up no other.
mkdir "$work/many"
for i in $(seq 100 199); do echo "file $i" >"$work/many/$i"; done
syncs '100 0 0' "$work/many" capstan:/many-source
syncs '100 0 0' capstan:/many-source $url-many
imports '100 0 0' $url-many /many
faults 'GET.*-many/150 hold'
refuses 0 '100 fetched' tier fetch /many &
fetcher=$!
soon test -e "$s3/held"
soon sh -c "[ \$('$capstan' tier status /many | grep -c ^unread) -ge 99 ]"
must_be queued /many/150
rm "$s3/held"
wait $fetcher || fail "tier fetch has miscounted"
cap mover --stop $url-many
cap get -r /many "$work/many-back"
diff -r "$work/many" "$work/many-back" || fail "a batch has brought other bytes"
cap rm -r /many

# A directory's mover makes room with its own files, and leaves those of S3 alone.
cap mover --stop $url
cap tier release /aged
requests=$(wc -l <"$s3/log")
imports '4 0 0' --space $((2 * big)) "$work/source" /local
reads /local/big "$work/source/big"
cap tier fetch /local/small
must_be absent /local/big
must_be present /cold/big
[ "$(wc -l <"$s3/log")" = "$requests" ] || fail "a directory's mover has asked S3"

# An upload that fails, or reads back wrong, gives no origin.
cap put "$work/source/big" /new
faults 'partNumber=2 403'
refuses 1 'not archived' tier archive --to $url-old /new
faults 'GET.*/new.*bytes=8 replace'
refuses 1 'not archived' tier archive --to $url-old /new
faults
refuses 1 'is in no repository' tier release --force /new
reads /new "$work/source/big"

# An archive is read again only if its ETag has changed.
cap put "$work/source/small" /etag
cap tier archive --no-mover --to $url-etag /etag
reads_before=$(grep -c '^GET:.*/etag\.' "$s3/log")
refuses 0 '1 unchanged' tier archive --no-mover --to $url-etag /etag
[ "$(grep -c '^GET:.*/etag\.' "$s3/log")" = "$reads_before" ] || fail "it was read again"
faults 'HEAD.*/etag\. replace' 'GET.*/etag\. replace'
refuses 1 'reads back with other bytes' tier release /etag
faults
refuses 0 '1 released' tier release /etag

refuses 1 'p/../out: a key with' import --anonymous s3://public/p /odd
[ "$(cap get /odd/good -)" = odd ] || fail "a public bucket cannot be read"
