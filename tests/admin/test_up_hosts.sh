# SPDX-License-Identifier: BSD-3-Clause
# A cluster on three hosts by one command: `capstan up --hosts` and `down`, with an
# agent that does as ssh, and is silent for hosts that are told to be. An MPI job over
# all three; a port that is taken; a server and a host that are lost; names with
# spaces and quotes; and nothing is left behind.
. "$top_srcdir/tests/cluster/hosts.sh"
holder=

end_all() {
    [ -z "$holder" ] || kill "$holder" 2>/dev/null
    end_hosts
}
hosts_up 3
trap end_all EXIT

# The root is on a disk that each host has for itself.
root="$HOSTS_STATE/disk/it's \"the\" \$root"
agent="$work/the agent"
cat >"$agent" <<END
#!/bin/sh
echo "\$*" >>'$work/asked'
[ ! -e '$work/silent-'"\$1" ] || exec sleep 1000
exec '$hosts' agent "\$@"
END
chmod +x "$agent"

up() {
    status=$1
    words=$2
    shift 2
    on h1 "$status" "$words" "$capstan" up --root "$root" --agent "'$agent'" "$@"
}

# nothing_runs HOST...
nothing_runs() {
    for host in "$@"; do
        pids=$("$hosts" pids "$host")
        [ -z "$pids" ] || fail "$host still runs $(ps -o pid,args -p "$(echo $pids)")"
    done
}

nothing_is_left() {
    nothing_runs h1 h2 h3
    for host in h1 h2 h3; do
        on "$host" 0 "" ls -A "$HOSTS_STATE/disk"
        [ ! -s "$work/said" ] || fail "$host keeps $(cat "$work/said")"
    done
    [ -z "$(ls "$HOME/.capstan" 2>/dev/null)" ] || fail "a link is left"
}

# --- what cannot be -----------------------------------------------------------
up 2 "for this machine alone" --hosts h1,h2 --servers 2
up 1 "'h1;id' is not the name of a host" --hosts "h1;id,h2"
up 1 "'-oProxyCommand=id' is not the name" --hosts "-oProxyCommand=id"
up 1 "h2 is named twice" --hosts h1,h2,h2
up 1 "h9: no address" --hosts h1,h9
up 1 "10.213.8.2: is h2 by another name" --hosts h1,h2,10.213.8.2
on h1 0 "" rm -r "$root"
# Another cluster's data stay where they are.
on h2 0 "" mkdir -p "$root/s2/t1/data"
up 1 "h2: $root: holds data of servers" --hosts h1,h2
nothing_runs h1 h2
on h2 0 "" rmdir "$root/s2/t1/data" "$root/s2/t1" "$root/s2"
on h2 0 "" rm -r "$root"
touch "$work/silent-h3"
up 1 "h3: no answer in time" --hosts h1,h2,h3 --wait 5
grep -q "h[12]:" "$work/said" && fail "blames the wrong host: $(cat "$work/said")"
nothing_is_left
rm "$work/silent-h3"
echo "ok: refusals"

# --- two hosts, with empty mount points for servers and targets -----------------
on h1 0 "" mkdir -p "$root/s1/lost+found"
on h2 0 "" mkdir -p "$root/s2/t1"
on h2 0 "" mount -t tmpfs disk "$root/s2/t1"
if command -v etcd >/dev/null; then
    up 0 "warning: etcd has one member, on h2" --hosts h2,h1 --copies 2 --targets 1
    on h1 0 "" sh -c '"$0" status --root "$1"; :' "$capstan" "$root"
    grep "etcd has one member, https://10.213.8.2:" "$work/said" || fail "$(cat "$work/said")"
    on h1 0 "2 servers stopped" "$capstan" down --root "$root" --purge
else
    echo "left out: the warning of a single member, without etcd"
fi
up 0 "2 servers, 12 targets, up on 2 hosts" --hosts h1,h2
on h1 0 "2 servers stopped" "$capstan" down --root "$root" --purge
on h1 0 "" rmdir "$root/s1/lost+found" "$root/s1" "$root"
on h2 0 "" umount "$root/s2/t1"
on h2 0 "" rmdir "$root/s2/t1" "$root/s2" "$root"
nothing_is_left
echo "ok: two hosts"

# --- up, and all hosts use it -------------------------------------------------
up 0 "6 servers, 6 targets, up on 3 hosts" --hosts h1,h2,h3 --servers-each 2 --targets 1
for host in h1 h2 h3; do
    on "$host" 0 600 stat -c %a "$root/secret"
    on "$host" 0 "" grep -c . "$root/secret"
done
grep -vx "h[123] sh" "$work/asked" && fail "agents are told more than host and shell"
bytes=4194304
python3 - "$work/data" $bytes <<'END'
import sys
n = int(sys.argv[2])
block = bytes(((i * 131) ^ (i >> 9)) & 255 for i in range(1 << 17))
with open(sys.argv[1], "wb") as f:
    for _ in range(n >> 17):
        f.write(block)
END
on h2 0 "" "$capstan" put --root "$root" "$work/data" /data
on h1 0 "OMPI_MCA_io_capstan_cluster" "$capstan" env # of the cluster that is up
eval "$(grep "^export" "$work/said")"
[ "$CAPSTAN_CLUSTER" = "$root/cluster.yaml" ] || fail "env names $CAPSTAN_CLUSTER"

# job STATUS WORDS HOST:RANKS,... COMMAND...: an MPI job that the first host starts
job() {
    status=$1
    words=$2
    shift 2
    # shellcheck disable=SC2086
    on h1 "$status" "$words" $mpirun_on "$@"
}
export CAPSTAN_TIMEOUT_MS=20000
job 0 "" h1:2,h2:2,h3:2 "$top_builddir/tests/cluster/read_shared" capstan:/data $bytes 3
echo "ok: up, and an MPI job"

# --- a host without Capstan, and one without a mount ---------------------------
cat >"$work/not-on-h2" <<'END'
#!/bin/sh
[ "$(hostname)" != h2 ] || unset OMPI_MCA_mca_base_component_path
exec "$@"
END
chmod +x "$work/not-on-h2"
CAPSTAN_TIMEOUT_MS=1000
for list in h1:1,h2:1 h2:1,h1:1; do
    job 1 "does not find Capstan on host h2" "$list" "$work/not-on-h2" \
        "$top_builddir/tests/cluster/read_shared" capstan:/data $bytes 1
done
CAPSTAN_TIMEOUT_MS=20000
on h1 0 "" cp "$work/data" "$HOSTS_STATE/disk/data"
job 1 "(on host h2; other ranks have opened it)" h2:1,h1:1 \
    --mca io_capstan_posix_prefix "$HOSTS_STATE/disk" \
    "$top_builddir/tests/cluster/read_shared" "$HOSTS_STATE/disk/data" $bytes 1
on h1 0 "" rm "$HOSTS_STATE/disk/data"
if [ -w /dev/fuse ]; then
    mkdir "$work/mount"
    on h1 0 "" "$capstan" mount --root "$root" "$work/mount"
    CAPSTAN_TIMEOUT_MS=1000
    job 1 "the cluster is not mounted, or Open MPI does not find Capstan, on host h2" \
        h1:1,h2:1 "$top_builddir/tests/cluster/read_shared" "$work/mount/data" $bytes 1
    on h1 0 "" "$capstan" umount "$work/mount"
else
    echo "left out: a mount, without /dev/fuse"
fi
unset CAPSTAN_TIMEOUT_MS
unset CAPSTAN_CLUSTER CAPSTAN_ROOT OMPI_MCA_io_capstan_cluster
echo "ok: ranks that cannot take part"

# --- what is wrong, as each host sees it ---------------------------------------
on h1 0 "all is well, 6 of 6 targets run" "$capstan" check --root "$root" --hosts all
cat >"$work/names.yaml" <<END
cluster: 7d3c1a55
auth: none
servers:
  - name: one
    node: localhost
    targets: [{id: 1, service: 40001, directory: $HOSTS_STATE/disk}]
  - name: two
    node: h2
    targets: [{id: 2, service: 40001, directory: $HOSTS_STATE/disk/none}]
END
on h3 1 "h2: directory $HOSTS_STATE/disk/none is missing -> " "$capstan" check \
    --cluster "$work/names.yaml" --hosts h1,h2 --agent "'$agent'"
grep -q "^h3, h1, h2: server one: node localhost is another host on each .* -> " \
    "$work/said" || fail "not what each host has: $(cat "$work/said")"
[ "$(wc -l <"$work/said")" = 2 ] || fail "more than two faults: $(cat "$work/said")"
echo "ok: check"

# --- why a server cannot be reached: said soon, whatever the timeout -----------
# ask NAME NODE COMMAND...: what it says of a server there goes to said-NAME
ask() {
    name=$1
    cat >"$work/$name.yaml" <<END
cluster: 7d3c1a55
servers:
  - name: s1
    node: $2
    targets:
      - {id: 1, service: 40001, directory: /nowhere}
END
    shift 2
    CAPSTAN_CLUSTER="$work/$name.yaml" CAPSTAN_TIMEOUT_MS=3600000 \
        timeout 120 "$hosts" run h1 "$@" >"$work/said-$name" 2>&1 </dev/null &
}
ask unknown h9 "$capstan" ls
ask silent 10.213.8.77 "$capstan" ls
ask closed h2 "$capstan" ls
ask mpi h2 "$MPIRUN" -n 1 "$top_builddir/tests/cluster/read_shared" capstan:/x 1 1
mkdir "$work/point"
ask mount h2 "$capstan" mount "$work/point"
wait
for said in "unknown:no such host: h9" "silent:host 10.213.8.77 does not answer" \
    "closed:nothing listens on h2:40001" "mpi:nothing listens on h2:40001" \
    "mount:nothing listens on h2:40001"; do
    grep -qF "${said#*:}" "$work/said-${said%%:*}" ||
        fail "not '$said': $(cat "$work/said-${said%%:*}")"
done
echo "ok: why a server cannot be reached"

# get_back HOST: the file is as it was
get_back() {
    on "$1" 0 "" "$capstan" get --root "$root" /data "$work/back"
    cmp "$work/data" "$work/back" || fail "other bytes"
    rm "$work/back"
}

# --- what is there, and what is missing ---------------------------------------
up 0 "already running"
up 0 "already running" --hosts h3,h2,h1
up 1 "is on other hosts" --hosts h1,h2
up 1 "has --servers-each 2, not 1" --servers-each 1
on h3 0 "" cat "$root/s5.pid"
kill -9 "$(cat "$work/said")"
up 0 "up on 3 hosts"
get_back h2

# --- a port that is taken -----------------------------------------------------
on h1 0 "6 servers stopped" "$capstan" down --root "$root"
nothing_runs h1 h2 h3
on h2 0 "" grep service "$root/cluster.yaml"
port=$(sed -n '3s/[^0-9]//gp' "$work/said")
mkfifo "$work/fifo"
"$hosts" run h2 python3 -c '
import socket, sys
s = socket.create_server(("10.213.8.2", int(sys.argv[1])))
print("held", flush=True)
sys.stdin.read()' "$port" <"$work/fifo" >"$work/held" &
holder=$!
exec 3>"$work/fifo"
until grep -q held "$work/held"; do
    kill -0 "$holder" 2>/dev/null || fail "port $port cannot be held"
    sleep 0.05
done
up 0 "up on 3 hosts"
exec 3>&-
wait "$holder"
holder=
for host in h1 h3; do
    on "$host" 1 "" grep "'$port'" "$root/cluster.yaml"
    get_back "$host"
done
echo "ok: a port that was taken"

# --- copies, and a member of etcd on each host ---------------------------------
# etcd_pid HOST
etcd_pid() {
    on "$1" 0 "" cat "$root/etcd${1#h}.pid"
    cat "$work/said"
}
all_is_well() {
    for attempt in $(seq 300); do
        ! "$hosts" run h3 "$capstan" check --root "$root" >"$work/said" 2>&1 || return 0
        sleep 0.1
    done
    fail "not all is well with copies ($attempt looks): $(cat "$work/said")"
}
if command -v etcd >/dev/null; then
    up 0 "up on 3 hosts" --copies 2
    all_is_well
    kill -9 "$(etcd_pid h2)"
    on h2 0 "" rm -r "$root/etcd2" # it has a new disk
    on h3 1 "etcd https://10.213.8.2:" "$capstan" check --root "$root"
    up 0 "already running"
    all_is_well
    get_back h2
    for name in s3 s4 etcd2; do
        on h2 0 "" cat "$root/$name.pid"
        kill -9 "$(cat "$work/said")"
    done
    on h2 0 "" rm -r "$root" # all of its disks are new
    up 0 "up on 3 hosts"
    get_back h2
    all_is_well
    # A member without data is let in by two others, who have to be there.
    on h1 0 "6 servers stopped" "$capstan" down --root "$root"
    on h2 0 "" rm -r "$root/etcd2"
    on h3 0 "" mv "$root/etcd3" "$root/kept"
    up 1 "h2: etcd2: has lost its data, and joins anew only while the other members" --wait 12
    on h3 0 "" mv "$root/kept" "$root/etcd3"
    up 0 "up on 3 hosts"
    get_back h2
    all_is_well
    echo "ok: copies"
else
    echo "left out: copies, without etcd"
fi

# --- a power cut, after which a host stays away ----------------------------------
for host in h1 h2 h3; do
    "$hosts" crash $host &
done
wait
"$hosts" start h1
"$hosts" start h2
up 1 "it waits for the copy on server s" # h3 may have what was not synced
for target in $(sed -n "s/.*: capstan target promote --force //p" "$work/said"); do
    on h1 0 "serves it now" "$capstan" target promote --force "$target" --root "$root"
done
up 3 "already running on 2 of 3 hosts"
grep -q "h3: is missing; copies" "$work/said" || fail "up said $(cat "$work/said")"
get_back h2
"$hosts" start h3
up 0 "up on 3 hosts"
get_back h3
all_is_well
echo "ok: a lost host"

# --- a host that has moved ----------------------------------------------------
on h1 0 "" sed -i "s/10.213.8.3/10.213.8.99/" "$root/cluster.yaml"
up 0 "up on 3 hosts"
get_back h2
echo "ok: a new address"

# --- down, with a host that is away, and from another one ---------------------
touch "$work/silent-h3"
on h1 1 "h3: no answer in time" "$capstan" down --root "$root" --purge --wait 1
grep -q "4 servers stopped" "$work/said" || fail "down said $(cat "$work/said")"
nothing_runs h1 h2
rm "$work/silent-h3"
on h3 0 "2 servers stopped" "$capstan" down --root "$root"
on h1 0 "0 servers stopped" "$capstan" down --root "$root" --purge
nothing_is_left
echo "ok: down"
