# SPDX-License-Identifier: BSD-3-Clause
# A cluster file without `auth': a new cluster does not start, nor one that has authenticated its
# users. One that has run open goes on, also on new disks and servers, and is reported as open.
. "$top_srcdir/tests/cluster/lib.sh"

server=$top_builddir/src/server/capstan-server
export CAPSTAN_CLUSTER="$work/cluster.yaml"
pids=
trap 'stop; end' EXIT

# write_file LINES SERVERS
write_file() {
    printf 'cluster: 7d3c1a59\n%bservers:\n' "$1"
    for n in $(seq "$2"); do
        mkdir -p "$work/s$n/1"
        printf '  - name: s%s\n    node: 127.0.0.1\n    targets:\n' "$n"
        printf '      - id: %s\n        service: "1"\n        directory: %s\n' "$n" "$work/s$n/1"
    done
} >"$CAPSTAN_CLUSTER"

start() {
    for name; do
        "$server" --name "$name" >"$work/$name.log" 2>&1 &
        pids="$pids $!"
    done
    for name; do soon grep "ready:" "$work/$name.log"; done
}

stop() {
    for pid in $pids; do kill "$pid" && wait "$pid"; done
    pids=
}

# refused WORDS
refused() {
    timeout 100 "$server" --name s1 >"$work/said" 2>&1
    [ $? = 1 ] && grep "$1" "$work/said" || fail "not refused with '$1': $(cat "$work/said")"
}

is_called_open() {
    soon "$capstan" status --json
    gives 0 "may act as any user" status
    gives 0 "warning: whoever reaches the servers may act as any user" check
    gives 0 '"auth": "none"' check --json
}

echo "--- a new cluster"
write_file "version: 3\n" 1
new_ports "$CAPSTAN_CLUSTER"
gives 1 "which a new cluster needs -> " check
refused "which a new cluster needs: add the lines that .capstan secret. prints"
[ -z "$(find "$work/s1" -type f)" ] || fail "a refused server has stored something"

echo "--- the remedy, and a line that gets lost"
cp "$CAPSTAN_CLUSTER" "$work/without.yaml"
"$capstan" secret "$work/secret" | tail -n +2 >>"$CAPSTAN_CLUSTER"
start s1
gives 0 "all is well" check
! grep warning "$work/said" || fail "a closed cluster is called open"
stop
cp "$work/without.yaml" "$CAPSTAN_CLUSTER"
refused "has authenticated its users so far"
echo "auth: none" >>"$CAPSTAN_CLUSTER"
start s1
is_called_open
stop

echo "--- a new cluster of two servers"
rm -r "$work/s1"
write_file "" 2
new_ports "$CAPSTAN_CLUSTER"
"$server" --name s2 >"$work/s2.log" 2>&1 &
other=$!
refused "which a new cluster needs"
! wait $other || fail "two new servers vouch for each other"

echo "--- a cluster that has run open"
echo "auth: none" >>"$CAPSTAN_CLUSTER"
start s1 s2
soon "$capstan" mkdir /old
stop
sed -i '/^auth:/d' "$CAPSTAN_CLUSTER" "$work"/s?/1/map # the stored maps then count as none
start s1 s2
is_called_open
stop

echo "--- it gains a server and targets"
mkdir "$work/s3"
printf '  - name: s3\n    node: 127.0.0.1\n    directory: %s\n    targets: []\n' "$work/s3" >>"$CAPSTAN_CLUSTER"
gives 0 "" target add --total 3 --timeout 1
! grep "^auth" "$CAPSTAN_CLUSTER" || fail "the file has gained an auth"
start s3 s1 s2
soon "$capstan" stat /old
stop

echo "--- a server's only disk is replaced"
rm -r "$work/s2"
mkdir -p "$work/s2/1"
start s2 s1 s3
soon "$capstan" target promote --force 2
is_called_open
