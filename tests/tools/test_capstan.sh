#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The capstan program against real servers on the loopback interface: start,
# copy in and out, list, remove, stop; a server killed and taken over; and what
# it says when something is wrong. The servers' processes are ended by their
# pids, and nothing is left behind.
set -eu
. "$top_srcdir/tests/lib/common.sh"

capstan=$top_builddir/src/tools/capstan
server=$top_builddir/src/server/capstan-server
for program in "$capstan" "$server"; do
    if [ ! -x "$program" ]; then
        echo "no ${program##*/} in this build tree"
        exit 77
    fi
done

dir=$(mktemp -d)
root=$dir/root
HOME=$dir/home
mkdir "$HOME"
export HOME
unset CAPSTAN_CLUSTER CAPSTAN_ROOT CAPSTAN_SERVER CAPSTAN_TIMEOUT_MS SLURM_JOB_ID || :

clean() {
    for started in "$root" "$HOME/.capstan/local" "$dir/other" "$dir/copied"; do
        [ ! -d "$started" ] ||
            "$capstan" down --root "$started" >/dev/null 2>&1 || :
    done
    rm -rf --one-file-system "$dir"
}
trap clean EXIT
trap 'exit 1' HUP INT TERM

show_logs() {
    tail -n 20 "$root"/*.log
}

# run STATUS WORDS COMMAND...: the exit status, and WORDS somewhere in what it
# prints (a fixed string). $dir/out and $dir/err keep it.
run() {
    wanted=$1
    words=$2
    shift 2
    rc=0
    timeout 120 "$@" >"$dir/out" 2>"$dir/err" </dev/null || rc=$?
    cat "$dir/out" "$dir/err" >"$dir/both"
    [ "$rc" = "$wanted" ] ||
        fail "$* ended with $rc, not $wanted: $(cat "$dir/both")"
    [ -z "$words" ] || grep -qF -- "$words" "$dir/both" ||
        fail "$* did not say '$words': $(cat "$dir/both")"
}

cap() {
    status=$1
    words=$2
    command=$3
    shift 3
    run "$status" "$words" "$capstan" "$command" --root "$root" "$@"
}

# A number from `status --json`: for all targets, the sum.
counter() {
    "$capstan" status --root "$root" --json | python3 -c '
import json, sys
targets = json.load(sys.stdin)["targets"]
assert [t["id"] for t in targets] == [1, 2], targets
assert all(t["state"] == "up" for t in targets), targets
print(sum(t[sys.argv[1]] for t in targets))' "$1"
}

# --- wrong usage --------------------------------------------------------------
run 2 "Usage" "$capstan"
run 0 "Commands" "$capstan" --help
run 0 "capstan " "$capstan" --version
run 2 "no such command" "$capstan" fly
run 2 "out of range" "$capstan" up --servers 0
run 2 "multiple of 4096" "$capstan" up --stripe-size 5000
run 2 "operand missing" "$capstan" put x
for command in up down check safe-to-stop secret status env put get cp ls stat mkdir chmod chown mv find du df mount \
    umount rm; do
    run 0 "Usage: capstan $command" "$capstan" "$command" --help
done
echo "ok: usage"

# --- no cluster, a bad one, one that is away ----------------------------------
[ -e /etc/capstan/cluster.yaml ] || run 1 "CAPSTAN_CLUSTER" "$capstan" ls
run 1 "/nowhere: No such file" "$capstan" ls --cluster /nowhere
cat >"$dir/bad.yaml" <<'END'
cluster: 12
servers:
  - name: s1
    node: 127.0.0.1
    targets:
      - id: 70000
        service: "1"
        directory: /x
END
run 1 "bad.yaml: line 6: servers[0].targets[0].id: 70000 is out of range" \
    "$capstan" ls --cluster "$dir/bad.yaml"
run 1 "bad.yaml: line 6: servers[0].targets[0].id: 70000 is out of range" \
    "$capstan" check --cluster "$dir/bad.yaml"
sed 's/70000/1/' "$dir/bad.yaml" >"$dir/away.yaml"
begin=$(date +%s)
run 1 "127.0.0.1:1" "$capstan" ls --timeout 2 --cluster "$dir/away.yaml" /
run 1 '"state": "down"' \
    "$capstan" status --json --timeout 2 --cluster "$dir/away.yaml"
[ $(($(date +%s) - begin)) -lt 20 ] || fail "unreachable servers took too long"
echo "ok: no cluster"

# --- up -----------------------------------------------------------------------
cap 0 "nothing runs" down
cap 0 "2 servers, 2 targets, up" up --servers 2
cap 0 "already running" up
cap 1 "has --servers 2, not 3" up --servers 3
cap 0 "bytes_sent" status --all
cap 0 "node_of_thread" status --all
cap 0 ": all is well" status
cap 0 ": all is well, 2 of 2 targets run" check
cap 0 '"is_well": true' check --json
cap 1 "no target has copies" safe-to-stop s1
[ "$(wc -l <"$dir/out")" -le 24 ] || fail "status does not fit on a screen"
eval "$("$capstan" env --root "$root" 2>/dev/null)"
[ "$CAPSTAN_CLUSTER" = "$(realpath "$root")/cluster.yaml" ] ||
    fail "env: CAPSTAN_CLUSTER=$CAPSTAN_CLUSTER"
run 0 "target 2: up" capstan status --all
unset CAPSTAN_CLUSTER CAPSTAN_ROOT
echo "ok: up"

# --- files --------------------------------------------------------------------
head -c 40000001 /dev/urandom >"$dir/big"
head -c 4194304 "$dir/big" >"$dir/chunk"
: >"$dir/empty"
echo small >"$dir/a name with 'quotes'"
sent=$(counter bytes_sent)
received=$(counter bytes_received)
for name in big chunk empty "a name with 'quotes'"; do
    cap 0 "" put "$dir/$name" "capstan:/$name"
    cap 0 "" get "/$name" "$dir/back"
    cmp "$dir/$name" "$dir/back" || fail "$name came back changed"
done
[ $(($(counter bytes_received) - received)) -ge 44194305 ] ||
    fail "bytes_received counts too little"
[ $(($(counter bytes_sent) - sent)) -ge 44194305 ] ||
    fail "bytes_sent counts too little"
"$capstan" put --root "$root" - /stream <"$dir/big"
"$capstan" get --root "$root" /stream - | cmp - "$dir/big" ||
    fail "the stream came back changed"
cap 0 "" put "$dir/chunk" /stream
cap 0 "" get /stream "$dir/back"
cmp "$dir/chunk" "$dir/back" || fail "a replaced file came back changed"
"$capstan" stat --root "$root" --json /big | python3 -c '
import json, sys
stat = json.load(sys.stdin)
assert stat["type"] == "file" and stat["size"] == 40000001, stat
assert stat["is_striped"] and stat["width"] == 2, stat' || fail "stat --json"
"$capstan" ls --root "$root" --json | python3 -c '
import json, sys
sizes = {e["path"]: e["size"] for e in json.load(sys.stdin)}
assert sizes["/big"] == 40000001 and sizes["/empty"] == 0, sizes
assert len(sizes) == 5, sizes' || fail "ls --json"
cap 0 "40000001" ls -l
[ "$("$capstan" ls --root "$root" capstan:///big)" = /big ] || fail "ls of a URL"
cap 0 "size         40000001" stat /big
echo "ok: files"

# --- trees --------------------------------------------------------------------
mkdir -p "$dir/tree/a/b" "$dir/tree/empty"
cp "$dir/chunk" "$dir/tree/a/b/one"
: >"$dir/tree/a/two"
cap 1 "is a directory" put "$dir/tree" /t
cap 0 "" put -r "$dir/tree" /t
cap 0 "" put -r "$dir/tree/" /t
cap 0 "" get -r /t "$dir/out.t"
diff -r "$dir/tree" "$dir/out.t/tree" || fail "the tree came back changed"
cap 0 "/t/tree/a/b:" ls -R /t
exports=$(env -u CAPSTAN_CLUSTER -u CAPSTAN_ROOT "$capstan" env \
    --cluster "$root/cluster.yaml")
for words in "CAPSTAN_CLUSTER='$root/cluster.yaml'" "CAPSTAN_ROOT='$root'" \
    "OMPI_MCA_io_capstan_cluster='$root/cluster.yaml'" PYTHONPATH=; do
    case $exports in
    *"$words"*) ;;
    *) fail "env --cluster lacks $words: $exports" ;;
    esac
done
cap 0 "" mkdir -p /d/e/f
cap 0 "" mkdir -p /d/e/f
cap 1 "File exists" mkdir /d/e/f
cap 0 "" chmod -R g=rwX,o= /d
cap 0 "drwxrwx---" ls -l /d
cap 2 "not a mode" chmod rwx /d
cap 1 "No such file" chmod 700 /none /d/e
cap 0 "drwx------" ls -l /d
cap 2 "no such user" chown nobody-of-that-name /d
if [ "$(id -u)" = 0 ]; then
    cap 0 "" chown -R 1234:5678 /d
    cap 0 "1234  5678" ls -l /d/e
else
    echo "left out: chown, which needs root"
fi
cap 0 "" put "$dir/chunk" "$dir/empty" /d
cap 0 "chunk" ls /d
cap 1 "is not a directory" put "$dir/chunk" "$dir/empty" /nodir
cap 0 "" mv /d/chunk /d/e/moved
cap 1 "No such file" stat /d/chunk
cap 0 "" mv /d/e/moved /d/empty /d/e/f
cap 0 "moved" ls /d/e/f
cap 1 "File exists" mv --no-replace /d/e/f/moved /d/e/f/empty
cap 1 "is not a directory" mv /d/e/f/moved /d/e/f/empty /nodir
cap 0 "" mv /d/e/f/moved /d/e/f/empty
cap 0 "4194304" ls -l /d/e/f
cap 1 "No such file" mv /none /d
cap 0 "2 targets, 0 of them silent" df
"$capstan" df --root "$root" --json | python3 -c '
import json, sys
df = json.load(sys.stdin)
assert df["used_bytes"] + df["free_bytes"] == df["total_bytes"] > 0, df
assert df["targets"] == 2, df
import os
disk = os.statvfs(sys.argv[1])
assert df["total_bytes"] == disk.f_blocks * disk.f_frsize, (df, disk)' "$root" || fail "df --json"
cap 1 "is a directory" rm /t
cap 0 "" rm -r /t /d
cap 1 "No such file" stat /t
cap 0 "" rm -f /t
cap 1 "the root is not removed" rm -r /
echo "ok: trees"

# --- what goes wrong ----------------------------------------------------------
long=$(printf '%0256d' 0)
cap 1 "File name too long" put "$dir/empty" "/$long"
cap 1 "No such file" stat /no/such
cap 1 "No such file" get /no/such "$dir/never"
[ ! -e "$dir/never" ] || fail "a failed get left a file"
cap 1 "$dir/never: No such file" put "$dir/never" /never
cap 1 "No such file" stat /never
run 1 "No space left" sh -c "'$capstan' get --root '$root' /big - >/dev/full"
{ "$capstan" get --root "$root" /big - 2>"$dir/piped" || echo $? >>"$dir/piped"; } | true
[ "$(cat "$dir/piped")" = 141 ] || fail "get into a closed pipe: $(cat "$dir/piped")"
cap 0 "" rm /stream
echo "ok: errors"

# --- a server is killed, and taken over ---------------------------------------
kill -9 "$(cat "$root/s2.pid")"
cap 1 "target 2 (s2): down" status --timeout 2
grep -qF "capstan up --root '$(realpath "$root")'" "$dir/out" || fail "status without a remedy"
# A server does not keep the directory of `up`, which may be on a mount.
mkdir "$dir/elsewhere"
(cd "$dir/elsewhere" && CAPSTAN_SERVER=$(realpath --relative-to=. "$server") &&
    export CAPSTAN_SERVER && cap 0 "target" up)
[ "$(readlink "/proc/$(cat "$root/s2.pid")/cwd")" = "$(realpath "$root")" ] ||
    fail "a server keeps the directory of up"
cap 0 "" get /big "$dir/back"
cmp "$dir/big" "$dir/back" || fail "big came back changed after a kill"
for name in s1 s2; do
    kill -9 "$(cat "$root/$name.pid")"
done
cap 0 "2 servers, 2 targets, up" up
cap 0 "" get /big "$dir/back"
cmp "$dir/big" "$dir/back" || fail "big came back changed after two kills"
echo "ok: takeover"

# --- who may join -------------------------------------------------------------
run 2 "neither none, secret nor munge" "$capstan" up --auth all
[ "$(stat -c %a "$root/secret")" = 600 ] || fail "others may read the secret"
cap 0 "authentication: secret" status
cap 0 "from secret to none: 2 servers are started anew" up --auth none
cap 0 "capstan up --root '$(realpath "$root")' --auth secret" status
cap 0 "" down
sed -i '/^auth:/d;/^secret:/d' "$root/cluster.yaml" # as version 0.1 wrote it
rm "$root/secret"
cap 0 "2 servers, 2 targets, up" up
cap 0 '"auth": "none"' status --json
[ ! -e "$root/secret" ] || fail "a secret that nobody has asked for"
cap 0 "from none to secret: 2 servers are started anew" up --auth secret
cap 0 '"auth": "secret"' status --json
cap 0 "" get /big "$dir/back"
cmp "$dir/big" "$dir/back" || fail "big came back changed, with a secret"
cap 0 "" down
rm "$root/secret" # servers that do not run miss none: they get another one
cap 0 "2 servers, 2 targets, up" up

run 0 "secret: $dir/made" "$capstan" secret "$dir/made"
[ "$(stat -c %a "$dir/made")" = 600 ] || fail "others may read what was made"
run 1 "is there already" "$capstan" secret "$dir/made"
run 0 "" "$capstan" secret --etcd-password "$dir/made"
grep -qxE "[0-9a-f]{64}" "$dir/both" || fail "no password: $(cat "$dir/both")"
run 1 "No such file" "$capstan" secret "$dir/none/made"
echo "ok: who may join"

# --- a port that is taken meanwhile -------------------------------------------
cap 0 "2 servers stopped" down
cap 0 "0 servers stopped" down
port=$(sed -n "s/.*service: '\([0-9]*\)'.*/\1/p" "$root/cluster.yaml" | head -n 1)
mkfifo "$dir/fifo"
: >"$dir/held"
python3 -c '
import socket, sys
s = socket.socket()
s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
s.bind(("", int(sys.argv[1])))
s.listen()
print("held", flush=True)
sys.stdin.read()' "$port" <"$dir/fifo" >"$dir/held" &
holder=$!
exec 3>"$dir/fifo"
until grep -q held "$dir/held"; do
    kill -0 "$holder" 2>/dev/null || fail "port $port cannot be held"
    sleep 0.05
done
mv "$root/s2/t1" "$dir/away"
cap 1 "port $port of 127.0.0.1 is taken" check --timeout 6
grep -q "directory .*/s2/t1 is missing -> " "$dir/out" || fail "check said $(cat "$dir/out")"
[ "$(wc -l <"$dir/out")" = 3 ] || fail "not a line for a fault: $(cat "$dir/out")"
mv "$dir/away" "$root/s2/t1"
cap 0 "2 servers, 2 targets, up" up
exec 3>&-
wait "$holder"
grep -q "'$port'" "$root/cluster.yaml" && fail "port $port was kept"
grep -q "^auth: secret" "$root/cluster.yaml" || fail "open with new ports"
cap 0 "" get /big "$dir/back"
cmp "$dir/big" "$dir/back" || fail "big came back changed on new ports"
echo "ok: ports"

# --- a server that does not start ---------------------------------------------
cat >"$dir/broken" <<'END'
#!/bin/sh
echo "the moon is wrong"
exit 1
END
chmod +x "$dir/broken"
CAPSTAN_SERVER=$dir/broken run 1 "the moon is wrong" \
    "$capstan" up --root "$dir/other" --wait 20
[ ! -e "$dir/other/s1.pid" ] || fail "a failed up left a pid file"
CAPSTAN_SERVER=$dir/none run 1 "CAPSTAN_SERVER names no program" \
    "$capstan" up --root "$dir/other" --wait 20
echo "ok: broken server"

# --- copies, and the etcd in which servers agree on them ------------------------
copied() {
    status=$1
    words=$2
    command=$3
    shift 3
    run "$status" "$words" "$capstan" "$command" --root "$dir/copied" "$@"
}
# etcd_runs: the process that is to be its etcd
etcd_runs() {
    tr '\0' ' ' <"/proc/$1/cmdline" 2>/dev/null | grep -q "^[^ ]*/etcd .*/copied/etcd1/"
}
# copied_says WORDS: `status` does, before long
copied_says() {
    tries=0
    until "$capstan" status --root "$dir/copied" 2>&1 | grep -F -- "$1" >"$dir/out"; do
        tries=$((tries + 1))
        [ $tries -lt 300 ] ||
            fail "not '$1': $("$capstan" status --root "$dir/copied" 2>&1)"
        sleep 0.1
    done
}
mkdir "$dir/bin"
ln -s /usr/bin/* "$dir/bin"
rm -f "$dir/bin/etcd"
PATH=$dir/bin copied 1 "apt install etcd-server" up --servers 2 --copies 2
[ ! -e "$dir/copied/cluster.yaml" ] || fail "a cluster without the etcd that it needs"
if command -v etcd >/dev/null; then
    copied 0 "2 servers, 2 targets, up" up --servers 2
    PATH=$dir/bin copied 1 "apt install etcd-server" up --copies 2
    copied 0 "2 copies instead of 1" up --copies 2
    pid=$(cat "$dir/copied/etcd1.pid")
    etcd_runs "$pid" || fail "no etcd runs"
    kill -9 "$pid"
    copied 1 'does not serve: Connection refused -> `capstan up` starts it' check
    copied 0 "already running" up
    pid=$(cat "$dir/copied/etcd1.pid")
    etcd_runs "$pid" || fail "etcd was not started again"

    copied_says "redundancy: full"
    copied 2 "no server of the cluster has that name" safe-to-stop s9
    copied 1 "target 1 has no copy on another server" safe-to-stop s1 s2
    copied 0 "s1: safe to stop" safe-to-stop s1
    copied 0 "s1: safe to stop; other servers serve 1 target now" safe-to-stop --handover s1
    lost=$(cat "$dir/copied/s1.pid")
    kill "$lost"
    copied_says "redundancy: degraded: 2 targets, server s1 is away"
    copied 1 "target 2 has no other copy in sync; that on server s1: away" safe-to-stop s2
    while [ -d "/proc/$lost" ] && ! grep -q '^State:.Z' "/proc/$lost/status"; do
        sleep 0.05
    done
    kill -9 "$(cat "$dir/copied/s2.pid")"
    "$server" --cluster "$dir/copied/cluster.yaml" --name s1 >"$dir/s1.out" 2>&1 &
    lost=$!
    copied_says "redundancy: lost: target 1, and 1 more: it waits for the copy on server s2"
    grep -q "capstan up --root .*; if the data of s2 are lost: capstan target promote --force 1" "$dir/out" ||
        fail "nothing to be done: $(cat "$dir/out")"
    copied 1 "waits for the copy on server s2" target show 2
    kill "$lost"
    wait "$lost" || fail "a server with copies ended with $?: $(cat "$dir/s1.out")"
    rm -r "$dir/copied/s2" # what is newer is gone
    copied 1 "target 2: it waits for the copy on server s2, which is empty" up
    grep -q "capstan target promote --force 2$" "$dir/both" ||
        fail "no advice for an empty copy: $(cat "$dir/both")"
    copied 0 "serves it now" target promote --force 1
    copied 0 "serves it now" target promote --force 2
    copied 0 "already running" up
    copied_says "redundancy: full"
    copied 0 "2 servers stopped" down
    copied 0 ": all is well, 0 of 2 targets run" check
    ! etcd_runs "$pid" || fail "down leaves etcd"
    rm "$dir/copied/secret"
    sed -i "/^etcd:/,/^  - '/d" "$dir/copied/cluster.yaml" # as it was without
    copied 0 "by etcd now" up
    copied 0 "from secret to none" up --auth none
    copied 0 "2 servers stopped" down --purge
    [ ! -e "$dir/copied" ] || fail "purge left $(ls -A "$dir/copied")"
    echo "ok: copies"
else
    echo "left out: copies, without etcd (Debian: apt install etcd-server)"
fi

# --- the cluster that was started last is found without an environment --------
found=$HOME/.capstan/cluster.yaml
run 0 "leads to it" "$capstan" up --root "$dir/other"
run 0 "CAPSTAN_CLUSTER='$(realpath "$dir/other")/cluster.yaml'" "$capstan" env
run 0 "capstan down --root '$(realpath "$dir/other")' --purge" "$capstan" down --purge
run 0 "" "$capstan" put "$dir/empty" /in-other
cap 0 "leads to it" up
run 0 "big" "$capstan" ls
run 0 "1 server stopped" "$capstan" down --root "$dir/other"
run 0 "big" "$capstan" ls
run 0 "leads to it" "$capstan" up --root "$dir/other"
run 0 "in-other" "$capstan" ls
run 0 "leads to it" env SLURM_JOB_ID=7 "$capstan" up --root "$root"
run 0 "in-other" "$capstan" ls
run 0 "big" env SLURM_JOB_ID=7 "$capstan" ls
run 0 "1 server stopped" "$capstan" down --root "$dir/other" --purge
[ "$(ls "$HOME/.capstan")" = job-7.yaml ] || fail "down left $(ls "$HOME/.capstan")"
cap 0 "2 servers stopped" down
[ -z "$(ls "$HOME/.capstan")" ] || fail "down left $(ls "$HOME/.capstan")"
ln -s /nowhere/cluster.yaml "$found"
cap 0 "$found is a file of yours" up
[ "$(readlink "$found")" = /nowhere/cluster.yaml ] || fail "up took the user's own link"
rm "$found"
run 0 "1 server, 1 target, up" "$capstan" up
run 0 "" "$capstan" put "$dir/chunk" /chunk
run 0 "chunk" "$capstan" ls
run 0 "1 server stopped" "$capstan" down --purge
[ -z "$(ls -A "$HOME/.capstan")" ] || fail "purge left $(ls -A "$HOME/.capstan")"
echo "ok: default"

# --- down leaves no process, purge no file of ours ----------------------------
pids=$(cat "$root"/s?.pid)
: >"$root/mine"
cap 0 "2 servers stopped" down --purge
for pid in $pids; do
    grep -qs '^State:.Z' "/proc/$pid/status" || ! kill -0 "$pid" 2>/dev/null ||
        fail "process $pid is still there"
done
[ "$(ls -A "$root")" = mine ] || fail "purge left $(ls -A "$root")"
echo "ok: down"

# --- a remedy can be pasted, whatever the root is called ----------------------
# status_says WORDS: within 30 tries.
status_says() {
    for _ in $(seq 30); do
        "$capstan" status --root "$root" --timeout 2 >"$dir/status" 2>&1 || :
        ! grep -qF -- "$1" "$dir/status" || return 0
        sleep 1
    done
    fail "not '$1': $(cat "$dir/status")"
}

# restarts WORDS OPTION...: a killed server comes back by the remedy under WORDS.
restarts() {
    trouble=$1
    shift
    cap 0 "2 servers" up --servers 2 "$@"
    kill -9 "$(cat "$root/s2.pid")"
    status_says "$trouble"
    remedy=$(grep -FA 1 -- "$trouble" "$dir/status" | sed -n 's/.*-> \([^;]*\).*/\1/p')
    run 0 "up" env PATH="${capstan%/*}:$PATH" sh -c "$remedy"
    status_says "all is well"
    cap 0 "2 servers stopped" down --purge
}

root="$dir/o'brien's \$(false) root"
restarts "target 2 (s2): down"
! command -v etcd >/dev/null || restarts "targets 1, 2 (s2): the copy there is away" --copies 2
echo "ok: remedy"
