#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The kinds of buckets and keys that S3 has, as s3_server.py plays them.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"
cd "$work"

rules() {
    echo "$@" >"$s3/rules"
}

s3_up
cluster_up
mkdir .aws
head -c 8400000 /dev/urandom >big
echo small >small

# archives NAME OPTION...: a file of one part and one of two go there, and come back.
archives() {
    name=$1
    shift
    cap mkdir "/$name"
    cap put big small "/$name"
    refuses 0 '2 archived' tier archive "$@" --to "s3://bucket/$name" "/$name"
    refuses 0 '2 released' tier release "$@" "/$name"
    reads "/$name/big" big
    cap mover --stop "s3://bucket/$name"
}

rules lock plain unlisted
archives locked
refuses 1 's3:ListBucket' import s3://bucket/locked /x

rules pays kms
refuses 1 '--requester-pays' import s3://bucket/locked /x
imports '2 0 0' --requester-pays s3://bucket/locked /paid
cap mover --background --jobs 4 s3://bucket/locked
reads /paid/locked/small small
cap put small /unsealed
refuses 1 403 tier archive --requester-pays --to s3://bucket/kms /unsealed
must_be writable /unsealed
archives kms --requester-pays --sse-kms-key-id k

rules virtual
export AWS_ENDPOINT_URL="http://localhost:$port"
refuses 1 'addressing_style = virtual' import s3://bucket/kms /x
printf '\357\273\277[default]\ns3 =\n  addressing_style = virtual\n' >.aws/config
imports '2 0 0' --no-mover s3://bucket/kms /virtual
rm .aws/config
rules

# --- one name at two endpoints; this one has only moved ---------------------------------
refuses 1 "at http://127.0.0.1:$port, not at" import s3://bucket/locked /second
refuses 1 'not at' tier archive --to s3://bucket/locked /unsealed
cap mover --background s3://bucket/locked
imports '2 0 0' s3://bucket/locked /second
reads /second/locked/small small
export AWS_ENDPOINT_URL="http://127.0.0.1:$port"

# --- conditional writes -----------------------------------------------------------------
faults 'PUT.*/unsealed\. race' 'PUT.*manifest lost'
refuses 0 '1 archived' tier archive --to s3://bucket/raced /unsealed
faults
refuses 0 '-2",' tier status --json /unsealed

# --- cold storage -----------------------------------------------------------------------
rules cold
refuses 1 'is in cold storage' tier release /unsealed
refuses 0 '1 unchanged' tier archive --to s3://bucket/raced /unsealed
cap mover --background --release-after 1 s3://bucket/raced
soon grep -q 'kept.*cold storage' "$root"/mover-*.log
must_be present /unsealed
cap mover --background --jobs 4 s3://bucket/raced
cap tier release --force /unsealed
refuses 1 'restore it first' get /unsealed -
rules
reads /unsealed small

imports '3 0 0' --anonymous --no-mover s3://public/m /markers
[ "$(cap find /markers -type f | sort | xargs)" = '/markers/a.b/c /markers/a/d /markers/ab' ] ||
    fail "markers: $(cap find /markers)"

# --- a store that stands still ----------------------------------------------------------
cap tier release /unsealed
faults 'GET.*/unsealed\. hold'
"$capstan" get /unsealed copy &
reader=$!
soon test -e "$s3/held"
soon sh -c "'$capstan' status 2>&1 | grep -q 'does not answer'"
kill $reader
if wait $reader; then fail "a signal has not ended the read"; fi
must_be absent /unsealed
rm "$s3/held"
reads /unsealed small

# --- keys that expire -------------------------------------------------------------------
unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
printf '[default]\naws_access_key_id = user\naws_secret_access_key = the-secret\n' >.aws/credentials
cap mover --stop s3://bucket/raced
cap mover --background s3://bucket/raced
cap tier release /unsealed
rules expired-user
refuses 1 'have expired' import s3://bucket/raced /x
refuses 1 'new keys' get /unsealed -

# The file is renewed while the old keys are on their way.
faults 'list-type hold'
imports '2 0 0' --no-mover s3://bucket/kms /renewed &
importer=$!
soon test -e "$s3/held"
printf '[default]\naws_access_key_id = guest\naws_secret_access_key = guest-secret
aws_session_token = the-token\n' >.aws/credentials
rm "$s3/held"
wait $importer || fail "new keys were not read"
reads /unsealed small
