# SPDX-License-Identifier: BSD-3-Clause
# Servers are lost, one after the other, while programs on two other hosts work: four
# ranks that write and read together and alone, and models of names and files on two
# mounts. No program notices more than a wait; every byte is compared.
#
#   COPIES_ROUNDS   how many are lost (1)
#   COPIES_SEED     which, and how
#   COPIES_FAULTS   the kinds, of those below
#   COPIES_LOGS     a directory that keeps all logs
. "$top_srcdir/tests/cluster/hosts.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

rounds=${COPIES_ROUNDS:-1}
seed=${COPIES_SEED:-${CAPSTAN_SEED:-$$}}
faults=${COPIES_FAULTS:-"disks empty kill cut part freeze boot hand again all device etcd agreement"}
logs=${COPIES_LOGS:-$work/logs}
root="$HOSTS_STATE/disk/root"
loads=
round=0
count=3 size=small each=1 rest=1
[ "$rounds" = 1 ] || count=4 size='' each=2 rest=0
all=$(seq -s ' ' $count)
echo "seed $seed"
need_fuse

# --- what fails ---------------------------------------------------------------
# disk N: what server N has
disk() {
    echo "$HOSTS_STATE/h$1.disk/root/s$1"
}

server() {
    cat "$(disk "$1").pid"
}

# keep_log N: `up` begins a new one
keep_log() {
    { echo "--- round $round"; cat "$(disk "$1").log"; } >>"$logs/s$1"
}

# start N: it does not run
start() {
    keep_log "$1"
    on h5 0 "" "$capstan" up --root "$root"
}

# leaders N: the targets that server N serves
leaders() {
    for id in $all; do
        "$hosts" run h5 "$capstan" target show "$id" | grep -q "^  s$1  *serves" &&
            echo $id
    done
}

# replaced: other copies serve what the lost server did
replaced() {
    for id in $served; do
        tries=0
        until "$hosts" run h5 "$capstan" target show "$id" --timeout 2 | grep -q "  serves  "; do
            tries=$((tries + 1))
            [ $tries -lt 600 ] || fail "nobody serves target $id"
            sleep 0.2
        done
    done
}

# hand_over TARGET...
hand_over() {
    for id in "$@"; do
        on h5 0 "serves it now" "$capstan" target handover "$id"
    done
}

# Killed, and started again.
lose_kill() {
    kill -9 "$(server "$1")"
    start "$1"
}

# Killed again while it gets what it lacks.
lose_again() {
    lose_kill "$1"
    lose_kill "$1"
}

# All are killed at once.
lose_all() {
    for n in $all; do
        kill -9 "$(server "$n")"
        keep_log "$n"
    done
    start "$1"
}

# fail_disks N: they take no bytes any more
fail_disks() {
    for directory in "$(disk "$1")"/*; do
        printf '%s EIO\n' write sync truncate destroy allocate >"$directory/new"
        mv "$directory/new" "$directory/faults"
    done
    tries=0
    while [ -n "$(leaders "$1")" ]; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] || fail "s$1 serves from disks that fail"
        sleep 0.2
    done
}

# Its disks fail for a while.
lose_device() {
    fail_disks "$1"
    sleep "$some"
    rm "$(disk "$1")"/*/faults
}

# Its disks fail, and get replaced.
lose_disks() {
    fail_disks "$1"
    lose_empty "$1"
}

# Killed, and its disks replaced.
lose_empty() {
    kill -9 "$(server "$1")"
    find "$(disk "$1")" -mindepth 2 -delete
    replaced
    start "$1"
}

# Its cable is pulled for a while.
lose_cut() {
    "$hosts" link "h$1" down
    sleep "$some"
    "$hosts" link "h$1" up
}

# Its cable is pulled until others have taken over.
lose_part() {
    "$hosts" link "h$1" down
    replaced
    "$hosts" link "h$1" up
}

lose_freeze() {
    kill -STOP "$(server "$1")"
    sleep $((5 + some))
    kill -CONT "$(server "$1")"
}

# The member of etcd on its host is killed, and missing for a while. The last host has
# none.
lose_etcd() {
    member="$HOSTS_STATE/h$1.disk/root/etcd$1.pid"
    [ ! -f "$member" ] || kill -9 "$(cat "$member")"
    sleep "$some"
    start "$1"
}

# All members, and a server. Which one is to serve is known when they are back.
lose_agreement() {
    for n in 1 2 3; do
        kill -9 "$(cat "$HOSTS_STATE/h$n.disk/root/etcd$n.pid")"
    done
    sleep "$some"
    lose_kill "$1"
}

# Its host loses power.
lose_boot() {
    "$hosts" crash "h$1"
    "$hosts" start "h$1"
    start "$1"
}

# It is stopped in order, and started again.
lose_hand() {
    on h5 0 "s$1: safe to stop" "$capstan" safe-to-stop --handover "s$1"
    [ -z "$(leaders "$1")" ] || fail "s$1 serves still"
    pid=$(server "$1")
    kill "$pid"
    while [ -d "/proc/$pid" ] && ! grep -q '^State:.Z' "/proc/$pid/status"; do
        sleep 0.05
    done
    start "$1"
}

# --- what works meanwhile ------------------------------------------------------
# model HOST OTHER: seed after seed, on its mount; the other host looks at the end
model() {
    # shellcheck disable=SC2016
    "$hosts" run "$1" sh -ec 'mkdir /dev/shm/oracle
        seed=$1
        while [ ! -e "$2/stop" ]; do
            "$3" "$2/mount" /dev/shm/oracle "$seed" 1 200 "$4"
            seed=$((seed + 1))
            sleep "$5"
        done' sh "$seed" "$work" "$top_builddir/tests/posix/model" \
        "/proc/$(cat "$HOSTS_STATE/$2.pid")/root$work/mount" "$rest" \
        >"$logs/$1" 2>&1 &
    loads="$loads $!"
}

end_loads() {
    touch "$work/stop"
    for n in $all; do
        keep_log "$n"
    done
    end_hosts
}

no_errors() {
    ! grep -A 12 "^shared_file:\|^FAIL" "$logs/job" "$logs/h5" "$logs/h6" ||
        fail "an error reached a program"
}

# All programs work still, and each has done something since the last look.
working() {
    for name in job h5 h6; do
        lines=$(grep -c "good\|^ok" "$logs/$name")
        tries=0
        until [ "$(grep -c "good\|^ok" "$logs/$name")" -gt "$lines" ]; do
            no_errors
            tries=$((tries + 1))
            [ $tries -lt 200 ] || fail "$name does nothing: $(tail -n 3 "$logs/$name")"
            sleep 0.3
        done
    done
}

# whole WHAT: all copies are in sync again
whole() {
    for attempt in $(seq 200); do
        "$hosts" run h5 "$capstan" status >"$work/status" 2>&1 && return
        no_errors
        sleep 0.3
    done
    cat "$work/status"
    fail "not all copies are in sync $1 ($attempt looks)"
}

show_logs() {
    echo "seed $seed, round $round"
    for n in $all; do
        echo "--- s$n"
        tail -n 15 "$(disk "$n").log"
    done
}

# --- a cluster whose targets get copies when there are data --------------------
mkdir -p "$logs" "$work/mount"
touch "$logs/job" "$logs/h5" "$logs/h6" # read before their programs may have started
cat >"$work/agent" <<END
#!/bin/sh
host=\$1
shift
exec '$hosts' agent "\$host" CAPSTAN_LOG=info CAPSTAN_SERVER="$top_builddir/tests/cluster/fault_server" "\$@"
END
chmod +x "$work/agent"
hosts_up 6
trap end_loads EXIT
on h5 0 "" "$capstan" up --root "$root" --agent "$work/agent" \
    --hosts "$(seq -s , -f h%g $count)" --servers-each 1 --targets 1
head -c 3000000 /dev/urandom >"$work/data"
on h5 0 "" "$capstan" put --root "$root" "$work/data" /before
on h5 0 "" "$capstan" up --root "$root" --copies 2
mkdir "$HOSTS_STATE/h6.disk/root"
cp "$HOSTS_STATE/h5.disk/root/cluster.yaml" "$HOSTS_STATE/h5.disk/root/secret" \
    "$HOSTS_STATE/h6.disk/root"
export CAPSTAN_CLUSTER="$root/cluster.yaml"
export OMPI_MCA_io_capstan_cluster="$CAPSTAN_CLUSTER"
whole "after they were switched on"

for host in h5 h6; do
    on $host 0 "" "$capstan" mount --log "$logs/mount.$host" "$work/mount"
done
# shellcheck disable=SC2086
"$hosts" run h5 $mpirun_on h5:$each,h6:$each "$top_builddir/tests/cluster/shared_file" capstan:/shared \
    "$work/stop" sync $size >"$logs/job" 2>&1 &
loads=$!
model h5 h6
model h6 h5
working

random=$seed
# draw LIMIT: sets $drawn
draw() {
    random=$(((random * 1103515245 + 12345) & 2147483647))
    drawn=$((random / 65536 % $1))
}

for round in $(seq "$rounds"); do
    draw $count
    n=$((drawn + 1))
    draw 5
    some=$((drawn + 1))
    # shellcheck disable=SC2086
    set -- $faults
    [ "$round" = 1 ] || { draw $# && shift "$drawn"; }
    served=$(leaders $n)
    began=$(date +%s)
    lines_before=$(wc -l <"$logs/job")
    echo "round $round: $1 s$n, which serves" $served
    "lose_$1" $n
    lost=$(date +%s)
    whole "after s$n was lost"
    echo "    $((lost - began)) s, in sync after $(($(date +%s) - lost)) s"
    working
    # The longest call since the round began.
    tail -n "+$((lines_before + 1))" "$logs/job" | sort -n -k 9 -t ' ' | tail -n 1
done

touch "$work/stop"
for pid in $loads; do
    wait "$pid" || fail "a program ended with $?: $(tail -n 5 "$logs"/[hj]*)"
done
loads=
tail -n 1 "$logs/job"

# Names and bytes are right, and equal on both copies.
on h5 0 "" "$capstan" scrub --quiet
! grep mended "$work/said" || fail "copies differ"
on h5 0 " 0 problems" "$capstan" fsck
# shellcheck disable=SC2086
hand_over $all
on h5 1 "target handover 1" "$capstan" target promote 1
on h5 0 " 0 problems" "$capstan" fsck
on h5 0 "" "$capstan" get /before "$work/got"
cmp "$work/data" "$work/got" || fail "bytes are lost"
