# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# What the tests of `capstan import`, `tier` and `mover` share, besides sync_lib.sh. To be
# sourced after tests/cluster/lib.sh.
#
#   make_source DIR          `big` of $big bytes, as read_shared wants them, and 3 more
#   imports COUNTS ARG...    import succeeds with "IMPORTED UNCHANGED SKIPPED"
#   is STATE PATH            as `capstan tier status` has it; must_be fails otherwise
#   reads PATH FILE          it has these bytes
#   mover_pid                of the only mover
#   s3_tiers URL             what any S3 server must do
. "$top_srcdir/tests/transfer/sync_lib.sh"

big=9437184

make_source() {
    mkdir -p "$1/a b"
    python3 -c '
import sys
block = bytes(((i * 131) ^ (i >> 9)) & 255 for i in range(1 << 17))
sys.stdout.buffer.write(block * (int(sys.argv[1]) >> 17))' $big >"$1/big"
    echo small >"$1/small"
    echo odd >"$1/a b/é+1"
    : >"$1/empty"
}

imports() {
    wanted=$1
    shift
    cap import --json "$@" >"$work/json"
    counts=$(awk -F '[":, ]+' '$2 ~ /^(imported|unchanged|skipped)$/ {
        printf "%s%s", space, $3; space = " " }' "$work/json")
    [ "$counts" = "$wanted" ] || fail "import $*: '$counts', not '$wanted'"
}

is() {
    "$capstan" tier status "$2" | grep -q "^$1 "
}

must_be() {
    is "$@" || fail "$2 is not $1: $("$capstan" tier status "$2")"
}

reads() {
    cap get "$1" - | cmp - "$2" || fail "$1 differs from $2"
}

mover_pid() {
    cat "$root"/mover-*.pid
}

# Where nobody reaps it, it stays as a zombie, which has no command line.
has_ended() {
    ! grep -qs mover "/proc/$1/cmdline"
}

# Leaves the files in $work/source, capstan:/source and the URL.
s3_tiers() {
    make_source "$work/source"
    syncs '4 0 0' "$work/source" capstan:/source
    syncs '4 0 0' capstan:/source "$1"
    with AWS_SECRET_ACCESS_KEY=wrong-secret refuses 1 403 import "$1" /cold
    imports '4 0 0' "$1" /cold
    imports '0 4 0' "$1/" /cold
    must_be absent /cold/big
    before=$(counter bytes_fetched)
    mpi 4 "$top_builddir/tests/cluster/read_shared" capstan:/cold/big $big 1 ||
        fail "ranks cannot read an imported file"
    [ $(($(counter bytes_fetched) - before)) = $big ] || fail "not fetched once"
    reads '/cold/a b/é+1' "$work/source/a b/é+1"

    # `up` knows the endpoint, and takes the keys of its caller.
    cap down --root "$root"
    (unset AWS_ENDPOINT_URL && with AWS_SECRET_ACCESS_KEY=wrong-secret cluster_up)
    refuses 1 403 get /cold/small -
    said 'capstan mover --background'
    refuses 0 403 status
    cap mover --background "$1"
    reads /cold/small "$work/source/small"
    ! grep -qa -e the-secret -e wrong-secret "$root"/mover-* "$root"/*.log \
        "$root/cluster.yaml" "/proc/$(mover_pid)/cmdline" || fail "a secret was stored"

    # Another object of the same size
    cap tier release /cold
    echo SMALL >"$work/source/small"
    syncs '1 3 0' "$work/source" capstan:/source
    syncs '1 3 0' capstan:/source "$1"
    [ "$(cap get /cold/small -)" = small ] || fail "a sync has destroyed an origin"
    cap tier release --force /cold/small
    refuses 1 'capstan import' get /cold/small -
    imports '1 3 0' "$1" /cold
    reads /cold/small "$work/source/small"

    syncs '4 0 0' "$work/source" capstan:/aged
    with AWS_SECRET_ACCESS_KEY=wrong-secret refuses 1 403 tier archive --to "$1-old" /aged
    must_be writable /aged/big
    refuses 0 '4 archived' tier archive --to "$1-old" /aged
    refuses 0 '3 released' tier release /aged
    syncs '4 0 0' capstan:/aged "$work/aged"
    same "$work/source" "$work/aged"
    cap mover --stop "$1-old"
}
