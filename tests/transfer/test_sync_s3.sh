#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan sync against s3_server.py: pages, HTTPS, credentials, faults, and sources
# that change.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"

mkdir "$work/.aws"
s3_up
cluster_up

url='s3://bucket/pre fix'
s3_round_trip "$url"
grep -q continuation-token "$s3/log" || fail "there was only one page"

# An object has no rights, so the file that it replaces keeps its own.
cap mkdir /own
for text in first another; do
    echo $text | cap put - /own/f
    cap sync capstan:/own s3://bucket/own
    cap sync s3://bucket/own capstan:/private
    [ $text != first ] || cap chmod 600 /private/f
done
[ "$(cap get /private/f -)" = another ] && cap ls -l /private | grep -q '^-rw-------' ||
    fail "a private file: $(cap ls -l /private)"

# --- HTTPS and credentials ------------------------------------------------------
export AWS_ENDPOINT_URL_S3="https://127.0.0.1:$secure_port"
refuses 1 certificate sync "$url" capstan:/tree
with AWS_CA_BUNDLE="$s3/ca.pem" syncs '5 0 0' capstan:/tree/many s3://bucket/tls
unset AWS_ENDPOINT_URL_S3
with AWS_SECRET_ACCESS_KEY=wrong-secret refuses 1 '403 SignatureDoesNotMatch' \
    sync --watch capstan:/tree "$url"
! grep -q wrong-secret "$work/said" || fail "a secret was shown"

cat >"$work/agent" <<'END'
#!/bin/sh
env -i PATH="$PATH" "$2" | tee "${0%/*}/host-$1"
END
chmod +x "$work/agent"
syncs '5 0 0' --hosts one --agent "$work/agent" "$url/many" capstan:/spread
grep -q ': 5 ' "$work/host-one" || fail "the host has not copied: $(cat "$work/host-one")"

unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
refuses 1 'no credentials' sync s3://public/p capstan:/odd
refuses 1 'p/../out: a key with' sync --anonymous s3://public/p capstan:/odd
said 'p/x//y: a key with'
said 'p/a: is an object and a prefix'
[ "$(cap find /odd | sort | xargs)" = \
    '/odd /odd/a /odd/a/b /odd/dir /odd/good /odd/x' ] || fail "odd keys: $(cap find /)"

printf '[default]\r\naws_access_key_id=user\r\naws_secret_access_key = the-secret\r\n' \
    >"$work/.aws/credentials"
cat >"$work/.aws/config" <<END
# A comment
[profile process]
s3 =
  aws_access_key_id = nested
credential_process = echo >>"$work/runs"; cat "$work/keys"
[profile broken]
credential_process = false
END
echo '{"Version": 1, "AccessKeyId": "guest", "SecretAccessKey": "guest-secret",
    "SessionToken": "the-token", "Expiration": "2001-01-01T00:00:00Z"}' >"$work/keys"
syncs '0 5 0' "$url/many" capstan:/spread
with AWS_PROFILE=process syncs '0 5 0' "$url/many" capstan:/spread
[ "$(wc -l <"$work/runs")" -gt 1 ] || fail "expired keys were not renewed"
with AWS_PROFILE=broken refuses 1 'credential_process has failed' sync "$url" capstan:/x
with AWS_PROFILE=typo refuses 1 'has a profile typo' sync "$url" capstan:/x
refuses 1 'not of the form' sync s3:// capstan:/x
! grep -rqa 'the-secret' "$root"/*.log "$root/cluster.yaml" || fail "a secret was stored"

# --- faults ---------------------------------------------------------------------
faults 'list-type 503' 'list-type cut' 'partNumber=2 503' 'POST.*uploadId late' \
    'PUT.*empty 500' 'GET.*big:bytes=0 cut' 'GET.*big:bytes=8 429'
syncs '11 0 0' capstan:/tree s3://bucket/faults
syncs '11 0 0' s3://bucket/faults capstan:/faults
syncs '11 0 0' capstan:/faults "$work/faults"
same "$work/tree" "$work/faults"

# A listing that breaks off deletes nothing.
faults 'continuation 503' 'continuation 503'
with AWS_MAX_ATTEMPTS=2 refuses 1 '503 SlowDown' sync --delete "$url" capstan:/faults
syncs '0 11 0' "$url" capstan:/faults

# An object that is replaced between two ranges
faults 'big:bytes=8 replace'
refuses 1 'big: changed meanwhile' sync "$url" capstan:/changed
cap find /changed >"$work/names"
! grep -e big -e capstan-sync "$work/names" || fail "a mix of two objects was kept"
syncs '1 10 0' "$url" capstan:/changed

# A file that is rewritten between two parts
faults 'partNumber=1 hold'
(
    trap - EXIT
    soon test -e "$s3/held"
    head -c 9000001 /dev/zero | "$capstan" put - /tree/big
    rm "$s3/held"
) &
writer=$!
refuses 1 'big: changed meanwhile' sync capstan:/tree s3://bucket/changed
wait "$writer"
grep -q '^DELETE:/bucket/changed/big?uploadId' "$s3/log" || fail "the upload was left"
syncs '1 10 0' capstan:/tree s3://bucket/changed

# A signal in the middle of an upload
faults 'partNumber=2 hold'
"$capstan" sync capstan:/tree s3://bucket/stopped &
stopped=$!
soon test -e "$s3/held"
kill "$stopped"
if wait "$stopped"; then fail "a stopped sync has succeeded"; fi
rm "$s3/held"
grep -q '^DELETE:/bucket/stopped/big?uploadId' "$s3/log" || fail "the upload was left"
cap sync capstan:/tree s3://bucket/stopped
syncs '0 11 0' --verify s3://bucket/stopped capstan:/tree

# A last pass that fails keeps the cluster up.
faults
watch capstan:/tree s3://bucket/changed
seq 100 | sed 's/.*/PUT.*late 403/' >"$s3/faults"
cap put "$work/tree/empty" /tree/late
refuses 1 'the export has not finished' down --root "$root"
watcher=
: >"$s3/faults"
syncs '1 11 0' capstan:/tree s3://bucket/changed
cap down --root "$root"
