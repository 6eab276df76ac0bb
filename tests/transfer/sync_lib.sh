# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2034,SC2154
# What the tests of `capstan sync` share. To be sourced after tests/cluster/lib.sh.
#
#   cap ARG...                    capstan succeeds
#   refuses STATUS WORDS ARG...   capstan ends so, and says this
#   syncs COUNTS ARG...           sync succeeds with "COPIED UNCHANGED DELETED"
#   quietly COUNTS ARG...         the same, without a message
#   put TEXT PATH                 write a file of the cluster
#   holds PATH TEXT               a file of the cluster has this line
#   has_text TEXT FILE            true if a local file has it
#   watch ARG...                  start sync --watch; sets $watcher
#   same DIR DIR                  names, bytes and files' times are equal
#   with NAME=VALUE COMMAND...    run it with this variable
#   without_privileges            from now on modes bind $capstan, also for user 0
#   faults_library                compile repository_preload.c to $work/faults.so
#   s3_up                         start s3_server.py in $s3; sets AWS's variables
#   seaweedfs_up                  start it from $conda_prefix, after need_isolation
#   faults LINE...                its next faults; those before must have struck
#   s3_round_trip URL             what any S3 server must do with a tree

# No request may go anywhere but to the test's own server.
for name in $(env | sed -n 's/^\(AWS_[A-Z0-9_]*\|[A-Za-z]*_proxy\|[A-Z]*_PROXY\)=.*/\1/p'); do
    unset "$name"
done

watcher=
sync_end() {
    [ -z "$watcher" ] || kill -9 "$watcher" 2>/dev/null || :
    rm -f "$root"/sync-watch.*
    set +e
    end
}
trap sync_end EXIT

cap() {
    timeout 300 "$capstan" "$@" || fail "$*"
}

refuses() {
    wanted=$1 words=$2 rc=0
    shift 2
    timeout 300 "$capstan" "$@" >"$work/said" 2>&1 || rc=$?
    [ "$rc" = "$wanted" ] || fail "$* ended with $rc, not $wanted: $(cat "$work/said")"
    said "$words"
}

said() {
    grep -qF -- "$1" "$work/said" || fail "'$1' was not said: $(cat "$work/said")"
}

syncs() {
    wanted=$1
    shift
    cap sync --json "$@" >"$work/json"
    counts=$(awk -F '[":, ]+' '$2 ~ /^(copied|unchanged|deleted)$/ {
        printf "%s%s", space, $3; space = " " }' "$work/json")
    [ "$counts" = "$wanted" ] || fail "sync $*: '$counts', not '$wanted'"
}

watch() {
    timeout 300 "$capstan" sync --watch "$@" >"$work/watch.log" 2>&1 ||
        fail "sync --watch: $(cat "$work/watch.log")"
    watcher=$(sed -n 's/^capstan: process \([0-9]*\) exports .*/\1/p' "$work/watch.log")
    [ -n "$watcher" ] || fail "no process was named"
}

picture() {
    (cd "$1" && find . -type f -printf '%p %s %T@\n' -o -printf '%p %y %l\n' | sort)
}

same() {
    diff -r --no-dereference "$1" "$2" || fail "$2 differs from $1"
    picture "$1" >"$work/picture"
    picture "$2" | diff "$work/picture" - || fail "$2 has other times than $1"
}

with() {
    before=$(printenv "${1%%=*}") || before=
    variable=${1%%=*}
    export "${1?}"
    shift
    "$@"
    export "$variable=$before"
}

without_privileges() {
    [ "$(id -u)" = 0 ] || return 0
    printf '#!/bin/sh\nexec setpriv --bounding-set -dac_override,-dac_read_search "%s" "$@"\n' \
        "$capstan" >"$work/limited"
    chmod +x "$work/limited"
    "$work/limited" --version >/dev/null 2>&1 || skip "setpriv cannot drop privileges"
    capstan=$work/limited
}

faults() {
    [ ! -s "$s3/faults" ] || fail "faults that did not strike: $(cat "$s3/faults")"
    [ $# = 0 ] || printf '%s\n' "$@" >"$s3/faults"
}

faults_library() {
    ${CC:-cc} -D_GNU_SOURCE -shared -fPIC "$top_srcdir/tests/transfer/repository_preload.c" \
        -o "$work/faults.so" || fail "no library of faults"
}

s3_up() {
    command -v openssl >/dev/null || skip "no openssl, to make a certificate"
    s3=$work/s3
    mkdir "$s3"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=test \
        -addext subjectAltName=IP:127.0.0.1 -keyout "$s3/key.pem" -out "$s3/ca.pem"
    cat "$s3/key.pem" "$s3/ca.pem" >"$s3/cert.pem"
    python3 "$top_srcdir/tests/transfer/s3_server.py" "$s3" &
    background=$!
    soon test -s "$s3/ports"
    read -r port secure_port <"$s3/ports"
    export AWS_ENDPOINT_URL="http://127.0.0.1:$port"
    export AWS_ACCESS_KEY_ID=user AWS_SECRET_ACCESS_KEY=the-secret
}

seaweedfs_up() {
    weed=$conda_prefix/bin/weed
    # One at a time: its parts meet at sockets with fixed names in /tmp.
    exec 8<"$weed" && flock 8 || fail "no lock on $weed"
    mkdir "$work/weed"
    cd "$work/weed" || exit
    echo '{"identities": [{"name": "user", "actions": ["Admin", "Read", "Write", "List"],
        "credentials": [{"accessKey": "user", "secretKey": "the-secret"}]}]}' >identities.json
    "$weed" server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false \
        -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=200MiB \
        -filer.localSocket="$work/filer.sock" -s3 -s3.localSocket="$work/s3.sock" \
        -s3.port.iceberg=0 -s3.config=identities.json >"$work/weed.log" 2>&1 &
    server=$!
    trap 'kill -9 "$server" 2>/dev/null && wait "$server" || :; sync_end' EXIT
    export AWS_ENDPOINT_URL=http://127.0.0.1:8333 AWS_ACCESS_KEY_ID=user
}

# Leaves 11 files in $work/tree, capstan:/tree and the URL; `big` has two parts.
s3_round_trip() {
    mkdir -p "$work/tree/a b/c" "$work/tree/many"
    head -c 9000001 /dev/urandom >"$work/tree/big"
    : >"$work/tree/empty"
    for name in 'a b/c/1+1=2' 'a b/é ü' "a b/<&>'%41?#" 'a b.x' many/1 many/2 many/3 \
        many/4 many/5; do
        echo "$name" >"$work/tree/$name"
    done
    syncs '11 0 0' "$work/tree" capstan:/tree
    syncs '11 0 0' --verify capstan:/tree "$1"
    syncs '0 11 0' capstan:/tree "$1"
    syncs '0 11 0' "$1" capstan:/tree
    syncs '11 0 0' "$1/" capstan:/back
    syncs '0 11 0' "$1" capstan:/back
    syncs '11 0 0' capstan:/back "$work/back"
    same "$work/tree" "$work/back"

    # Of the same size, and older than the object
    echo many/X >"$work/tree/many/1"
    touch -d 2001-02-03 "$work/tree/many/1"
    mv "$work/tree/many/2" "$work/tree/many/6"
    syncs '2 9 1' --delete "$work/tree" capstan:/tree
    syncs '2 9 0' capstan:/tree "$1"
    syncs '0 11 1' --delete capstan:/tree "$1"
    syncs '2 9 1' --delete "$1" capstan:/back
    syncs '2 9 1' --delete capstan:/back "$work/back"
    same "$work/tree" "$work/back"
    # A prefix is a whole name, and a mistyped one deletes nothing.
    refuses 1 'no object has this prefix' sync --delete "$1/man" capstan:/back
    syncs '0 11 0' "$1" capstan:/back
}

quietly() {
    (syncs "$@") 2>"$work/said" && [ ! -s "$work/said" ] ||
        fail "sync $*: $(cat "$work/said")"
}

has_text() { # TEXT FILE
    [ "$(cat "$2" 2>/dev/null)" = "$1" ]
}

put() { # TEXT PATH
    echo "$1" | cap put - "$2"
}

holds() {
    [ "$(cap get "$1" -)" = "$2" ] || fail "$1 does not hold '$2'"
}
