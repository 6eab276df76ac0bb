# SPDX-License-Identifier: BSD-3-Clause
# An installed cluster under its administrator: backup and restore by the lines of
# doc/operations.md, one server put back from a backup, a lost object, an etcd that comes back
# empty, and promote. Three servers and etcd run on this machine, below $top instead of /.
. "$top_srcdir/tests/cluster/lib.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

top=$root
CAPSTAN_CLUSTER=$top/etc/capstan/cluster.yaml
export CAPSTAN_CLUSTER
mkdir -p "$root" "$top/etc/capstan" "$top/mnt/backup" "$top/var/lib/etcd"
port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
head -c 2000000 /dev/urandom >"$work/old"
head -c 2500000 /dev/urandom >"$work/new"

# stop NAME [SIGNAL]
stop() {
    [ -f "$work/$1.pid" ] || return 0
    pid=$(cat "$work/$1.pid")
    rm "$work/$1.pid"
    kill "-${2:-TERM}" "$pid"
    wait "$pid" 2>/dev/null || :
}
trap 'for name in s1 s2 s3 etcd; do stop $name KILL; done 2>/dev/null; end' EXIT

start() {
    if [ "$1" = etcd ]; then
        (cd "$work" && exec etcd --logger=zap --log-level=error --bcrypt-cost=4 \
            --data-dir "$top/var/lib/etcd/capstan" --heartbeat-interval=10 --election-timeout=100 \
            --listen-client-urls "http://127.0.0.1:$port" --advertise-client-urls "http://127.0.0.1:$port" \
            --listen-peer-urls unix://members:0 --initial-advertise-peer-urls unix://members:0 \
            --initial-cluster default=unix://members:0) >>"$root/etcd.log" 2>&1 &
    else
        "$top_builddir/src/server/capstan-server" --name "$1" >>"$root/$1.log" 2>&1 &
    fi
    echo $! >"$work/$1.pid"
    [ "$1" != etcd ] || soon python3 -c '
import http.client, sys
to = http.client.HTTPConnection("127.0.0.1", int(sys.argv[1]))
to.request("POST", "/v3/kv/range", "{\"key\":\"YQ==\"}")
sys.exit(to.getresponse().status >= 500)' "$port"
}

has() {
    rm -f "$work/got"
    "$capstan" get "$1" "$work/got" && cmp "$2" "$work/got" || fail "$1 is not $2"
}

# The commands of the page.
sudo() { "$@"; }
capstan() {
    case "$*" in
    "secret --etcd "*) "$capstan" "$@" ${top:+"$top/etc/capstan/secret"} ;;
    *) "$capstan" "$@" ;;
    esac
}
systemctl() {
    verb=$1
    shift
    for unit; do
        case $unit in
        capstan) for name in s1 s2 s3; do "$verb" $name; done ;;
        etcd) "$verb" etcd ;;
        esac
    done
}
# shellcheck source=tests/lib/example.sh
. "$top_srcdir/tests/lib/example.sh"
# follow N: the Nth block of commands under the heading
follow() {
    example doc/operations.md "Backup and restore" "$1" |
        sed -E "s, /(etc|srv|var|mnt)/, $top/\\1/,g; s/192.0.2.1:2379/127.0.0.1:$port/" >"$work/lines"
    [ -s "$work/lines" ] || fail "doc/operations.md has no block $1"
    before=$PWD
    cd "$work" || exit 1
    while read -r line <&3; do
        eval "$line" || fail "$line"
    done 3<"$work/lines"
    cd "$before" || exit 1
}

"$capstan" secret "$top/etc/capstan/secret" >/dev/null || fail "no secret"
{
    printf 'cluster: 7d3c1a56\nauth: secret\nsecret: %s\n' "$top/etc/capstan/secret"
    printf 'etcd: ["127.0.0.1:%s"]\nservers:\n' "$port"
    for n in 1 2 3; do
        mkdir -p "$top/srv/capstan/$n"
        printf '  - name: s%s\n    node: 127.0.0.1\n    targets:\n' $n
        printf '      - {id: %s, service: "1", directory: %s}\n' $n "$top/srv/capstan/$n"
    done
} >"$CAPSTAN_CLUSTER"
new_ports "$CAPSTAN_CLUSTER"
start etcd
capstan secret --etcd "127.0.0.1:$port" || fail "etcd is not locked"
systemctl start capstan
soon "$capstan" status
"$capstan" put "$work/old" /a || fail put
for n in 1 2 3; do # the map in etcd alone knows of these
    echo 'service: "1"' >"$work/port"
    new_ports "$work/port"
    "$capstan" target add-copy $n --server s$((n % 3 + 1)) --directory "$top/srv/capstan/c$n" \
        --port "$(tr -dc 0-9 <"$work/port")" --no-wait || fail add-copy
done
soon_says "redundancy: full" "$capstan" status

# --- the whole cluster ---------------------------------------------------------------
follow 1
soon "$capstan" status
"$capstan" put "$work/new" /a && "$capstan" put "$work/new" /later || fail put
follow 2
soon_says "redundancy: full" "$capstan" status
has /a "$work/old"
! "$capstan" ls /later 2>/dev/null || fail "a file that is younger than the backup"
"$capstan" fsck && "$capstan" scrub -q || fail "the restored cluster is damaged"
echo "ok: backup and restore"

# --- one server, from a backup that was taken while it ran ---------------------------
"$capstan" target handover 1 s1 >/dev/null || fail "handover 1 s1"
kill -STOP "$(cat "$work/s1.pid")"
tar -cPf "$work/s1.tar" "$top/srv/capstan/1" "$top/srv/capstan/c3"
kill -CONT "$(cat "$work/s1.pid")"
for file in a b c; do "$capstan" put "$work/new" /$file || fail put; done
stop s1 KILL
rm -rf "$top/srv/capstan/1" "$top/srv/capstan/c3"
tar -xPf "$work/s1.tar"
start s1
for file in a b c; do has /$file "$work/new"; done
soon "$capstan" status
grep -q "srv/capstan/1 was put back to an earlier state" "$root/s1.log" || fail "s1 does not say so"
"$capstan" scrub -q | grep "0 damaged blocks$" || fail "the copies differ"
echo "ok: a restored server"

# --- the primary loses objects of which the other copy has missed the last checksums ---
"$capstan" target handover 2 s2 >/dev/null || fail "handover 2 s2"
for file in a b c; do "$capstan" put "$work/old" /$file || fail put; done
stop s3
has /a "$work/old" # the view drops s3 before s2 answers
stop s2
# The newest: files that put has replaced keep their objects for some seconds.
lost=$(find "$top/srv/capstan/2/objects" -type f -size +100k -printf '%T@ %p\n' |
    sort -n | sed -n '$s/^[^ ]* //p')
[ -n "$lost" ] && rm "$lost" || fail "target 2 has no object"
start s3
start s2
soon "$capstan" status
for file in a b c; do has /$file "$work/old"; done
soon "$capstan" status
[ -s "$lost" ] || fail "the object is not restored"
echo "ok: a lost object"

# --- the same where the other copy is compared in full; then a backup loses it -------
"$capstan" target handover 2 s2 >/dev/null || fail "handover 2 s2"
stop s3
has /a "$work/old" # the view drops s3 before s2 answers
stop s2
rm "$lost" "$top/srv/capstan/c2/copies"
rm -f "$lost.sum" # a small object has none
start s3
start s2
soon "$capstan" status
soon test -s "$lost"
soon "$capstan" status
stop s2
rm "$lost"
start s2
soon "$capstan" status
soon_says "target 2: missing: inode" "$capstan" fsck
"$capstan" scrub -q || fail scrub
soon "$capstan" status
"$capstan" fsck && [ -s "$lost" ] || fail "scrub does not restore the object"
for file in a b c; do has /$file "$work/old"; done
echo "ok: a full comparison, and fsck"

# --- etcd comes back empty, and so without its users ----------------------------------
for n in 1 2 3; do wc -l <"$root/s$n.log" >"$work/s$n.lines"; done
stop etcd KILL
for n in 1 2 3; do # this etcd would be back sooner than any real one
    soon_says "map may be out of date" tail -n "+$(($(cat "$work/s$n.lines") + 1))" "$root/s$n.log"
done
rm -rf "$top/var/lib/etcd/capstan"
start etcd
soon_says "capstan secret --etcd 127.0.0.1:$port" "$capstan" status
grep -q "redundancy: degraded.*no takeover without etcd" "$work/said" || fail "$(cat "$work/said")"
has /a "$work/old"
capstan secret --etcd "127.0.0.1:$port" || fail "etcd is not locked"
soon "$capstan" status
# Once status is content, any server may be lost: the views are back in etcd.
for n in 1 2 3; do
    grep -q "target $n: etcd has lost its view, and gets it again" "$root"/s?.log ||
        fail "status is content while etcd lacks the view of target $n"
done
soon "$capstan" target map
echo "ok: an empty etcd"

# --- a copy takes over, and is lost before the other one is back ----------------------
stop s1 KILL
left=$(date +%s)
soon_says "s2           serves" "$capstan" target show 1
soon_says "s1           away" "$capstan" target show 1
for file in a b c; do has /$file "$work/old"; done
stop s2 KILL
away=$(($(date +%s) - left - 1))
start s1
soon_says "capstan target promote --force 1" "$capstan" status
"$capstan" target promote --force 1 >"$work/said" || fail "promote"
grep "furthest of those that answer: .*server s2 does not answer" "$work/said" &&
    [ "$(sed -n 's/.*heard the lost copy \([0-9]*\) s ago.*/\1/p' "$work/said")" -ge $away ] ||
    fail "promote after $away s: $(cat "$work/said")"
echo "ok: promote"

# --- the only copy of a target that has moved is put back, and then emptied -----------
start s2
soon_says "redundancy: full" "$capstan" status
"$capstan" target remove-copy 3 --copy s3 --force || fail remove-copy
stop s1
tar -cPf "$work/c3.tar" "$top/srv/capstan/c3"
start s1
soon "$capstan" status
for file in d e f; do "$capstan" put "$work/new" /$file || fail put; done
for put_back in "tar -xPf $work/c3.tar" :; do
    stop s1
    rm -rf "$top/srv/capstan/c3"/*
    $put_back
    start s1
    soon_says "its only copy" "$capstan" status
    "$capstan" target promote --force 3 | grep "its only copy" || fail "promote after '$put_back'"
    soon "$capstan" status
    [ "$put_back" = : ] || for file in a b c; do has /$file "$work/old"; done
done
"$capstan" put "$work/new" /g || fail put
has /g "$work/new"
echo "ok: an only copy"

# --- a copy's directory is removed under its idle server; then both are lost -------
"$capstan" target handover 2 s2 >/dev/null || fail "handover 2 s2"
mv "$top/srv/capstan/c2" "$work/removed"
rm "$work/removed/target"
soon test -e "$top/srv/capstan/c2/target"
soon_says "redundancy: full" "$capstan" status
stop s2
stop s3
rm -rf "$top/srv/capstan/2"/* "$top/srv/capstan/c2"/*
start s2
start s3
for n in 2 3; do
    soon sh -c "'$capstan' target show 2 | grep -E ' s$n +(waits|empty|stale|not in sync)'"
done
soon_says "capstan target promote --force 2" "$capstan" status
"$capstan" target promote --force 2 | grep "all its copies are empty" || fail "promote"
soon "$capstan" status
"$capstan" put "$work/new" /h || fail put
has /h "$work/new"
echo "ok: all copies lost"
