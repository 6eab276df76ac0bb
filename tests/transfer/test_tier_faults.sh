#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Movers and servers that are killed in the middle of a fetch, and a repository that does
# not answer. Leases have to run out, so it is for tests/run --full.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"

command -v etcd >/dev/null || skip "no etcd"
s3_up
cluster_up --servers 2 --copies 2
url=s3://bucket/tiers
make_source "$work/source"
syncs '4 0 0' "$work/source" capstan:/source
syncs '4 0 0' capstan:/source $url

# Sets $reader, which waits for the second half of /cold/big.
read_held() {
    cap tier release /cold
    faults 'big:bytes=8 hold'
    reads /cold/big "$work/source/big" &
    reader=$!
    soon test -e "$s3/held"
}

is_well() {
    "$capstan" status >/dev/null 2>&1
}

# --- no mover ---------------------------------------------------------------------
imports '4 0 0' --no-mover $url /cold
refuses 1 "capstan mover --background $url" get /cold/small -
refuses 0 "capstan mover --background '$url'" status
cap mover --background $url
reads /cold/small "$work/source/small"

# Servers count reads in memory, and a restart must not make the file unread.
cap down --root "$root"
cluster_up
soon is_well
must_be present /cold/small

# --- killed, with and without another one -----------------------------------------
read_held 2>"$work/said"
kill -9 "$(mover_pid)"
rm "$s3/held"
if wait $reader; then fail "half a file was read"; fi
said 'no mover runs'
must_be '\(partial\|queued\)' /cold/big
cluster_up
reads /cold/big "$work/source/big"

read_held
"$capstan" mover $url 2>"$work/second.log" &
watcher=$!
soon grep -q serves "$work/second.log"
kill -9 "$(mover_pid)"
rm "$s3/held"
wait $reader || fail "the second mover has not taken over"
kill $watcher
wait $watcher || fail "a mover does not end well"
watcher=
cluster_up

# --- a failover of each server, one of which is the file's home ---------------------
for server in s1 s2; do
    read_held
    kill -9 "$(server_pid $server)"
    rm "$s3/held"
    wait $reader || fail "a read has not outlasted $server"
    cap tier release /cold
    reads /cold/big "$work/source/big"
    cluster_up
    soon is_well
done

# --- the repository does not answer -------------------------------------------------
cap tier release /cold/small
with AWS_MAX_ATTEMPTS=2 cap mover --background $url
kill "$background"
wait "$background" || :
background=
refuses 1 "127.0.0.1:$port" get /cold/small -
with AWS_MAX_ATTEMPTS=2 refuses 1 'may be its only copy' tier release /cold/big
reads /cold/big "$work/source/big"
cap fsck
cap scrub --quiet
