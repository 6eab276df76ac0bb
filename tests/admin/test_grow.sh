# SPDX-License-Identifier: BSD-3-Clause
# Two servers of `capstan up --hosts' grow to four and shrink to three, while programs on
# another host work: ranks that write and read together and alone, and a model of names and
# files on a mount. Their cluster file stays that of the first day. No program notices more
# than a wait, every byte is compared, and the servers end up filled within 15 %.
#
#   GROW_COPIES   of each target: a list ("1 2"; in a short test "2")
. "$top_srcdir/tests/cluster/hosts.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"
need_fuse

root="$HOSTS_STATE/disk/root"
export CAPSTAN_TIMEOUT_MS=300000
counts="1 2"
[ "${CAPSTAN_TEST_SHORT:-0}" != 1 ] || counts=2

show_logs() {
    echo "$copies copies"
    tail -n 12 "$HOSTS_STATE"/h[1-4].disk/root/s*.log
}

# admin STATUS WORDS ARG...: the capstan command, where `up' runs
admin() {
    status=$1 words=$2
    shift 2
    on h5 "$status" "$words" "$capstan" "$@" --root "$root"
    cat "$work/said"
}

start_loads() {
    rm -f "$work/stop"
    : >"$work/job"
    : >"$work/model"
    cp "$HOSTS_STATE/h5.disk/root/cluster.yaml" "$work/first.yaml"
    export CAPSTAN_CLUSTER="$work/first.yaml" OMPI_MCA_io_capstan_cluster="$work/first.yaml"
    on h5 0 "" "$capstan" mount --log "$work/mount.log" "$work/mount"
    # shellcheck disable=SC2086
    "$hosts" run h5 $mpirun_on h5:2 "$top_builddir/tests/cluster/shared_file" capstan:/shared \
        "$work/stop" sync small >"$work/job" 2>&1 </dev/null &
    loads=$!
    # shellcheck disable=SC2016
    "$hosts" run h5 sh -ec 'mkdir -p /dev/shm/oracle
        seed=$1
        while [ ! -e "$2/stop" ]; do
            "$3" "$2/mount" /dev/shm/oracle "$seed" 1 200
            seed=$((seed + 1))
            sleep 0.5
        done' sh ${CAPSTAN_SEED:-$$} "$work" "$top_builddir/tests/posix/model" >"$work/model" 2>&1 </dev/null &
    loads="$loads $!"
    unset CAPSTAN_CLUSTER
}

# Each program has done something since the last look, and nothing wrong.
working() {
    for name in job model; do
        lines=$(grep -c "good\|^ok" "$work/$name")
        tries=0
        until [ "$(grep -c "good\|^ok" "$work/$name")" -gt "$lines" ]; do
            ! grep -A 12 "^shared_file:\|^FAIL" "$work/job" "$work/model" ||
                fail "an error reached a program"
            for pid in $loads; do
                kill -0 "$pid" || fail "a program has ended: $(tail -n 3 "$work/job" "$work/model")"
            done
            tries=$((tries + 1))
            [ $tries -lt 1800 ] || fail "$name does nothing: $(tail -n 3 "$work/$name")"
            sleep 0.1
        done
    done
}

stop_loads() {
    touch "$work/stop"
    for pid in $loads; do
        wait "$pid" || fail "a program ended with $?: $(tail -n 5 "$work/job" "$work/model")"
    done
    tail -n 1 "$work/job"
    on h5 0 "" "$capstan" umount "$work/mount"
}

# even HOST...: by the objects that are on their disks, moved away or not; and primaries
even() {
    for host in "$@"; do
        du -skc "$HOSTS_STATE/$host.disk"/root/s*/*/objects 2>/dev/null | tail -n 1
    done | awk -v n=$# '{ print $1, "KiB"; if (NR == 1 || $1 < min) min = $1; if ($1 > max) max = $1 }
        END { exit !(NR == n && min > 0 && max <= 1.15 * min) }' || fail "$* are not even"
    on h5 0 "" "$capstan" balance --dry-run --json --root "$root"
    python3 -c 'import json, sys
said = json.load(sys.stdin)
assert said["moves"] == [] and said["handovers"] == 0, said
assert [disk["primaries"] for disk in said["disks"]] == [12 // int(sys.argv[1])] * int(sys.argv[1])
' $# <"$work/said" || fail "something is left to do: $(cat "$work/said")"
}

whole() {
    # Servers free removed files in the background, later if a target has just moved.
    for look in $(seq 40); do
        "$hosts" run h5 "$capstan" fsck --root "$root" 2>&1 </dev/null | grep ": orphan: " || break
        echo "orphans at look $look"
    done
    admin 0 " 0 problems" fsck
    rm -f "$work/got"
    on h5 0 "" "$capstan" get --cluster "$1" /before "$work/got"
    cmp "$work/data" "$work/got" || fail "bytes are lost"
}

hosts_up 5
mkdir "$work/mount"
head -c $((144 << 20)) /dev/urandom >"$work/data"
echo "seed ${CAPSTAN_SEED:-$$}"
for copies in ${GROW_COPIES:-$counts}; do
    admin 0 "2 servers, 12 targets" up --hosts h1,h2 --agent "$hosts agent" --copies "$copies" \
        --wait 100
    admin 0 "" put "$work/data" /before
    start_loads
    working
    pids=$(cat "$HOSTS_STATE"/h[12].disk/root/s[12].pid)

    admin 0 "3 servers, 12 targets" up --hosts h1,h2,h3 --wait 100
    admin 0 "4 servers, 12 targets" server add h4 --wait 100
    admin 0 "have given" balance --at-once 12
    [ "$(cat "$HOSTS_STATE"/h[12].disk/root/s[12].pid)" = "$pids" ] || fail "servers were restarted"
    working
    even h1 h2 h3 h4

    admin 0 "host h2 has left" server remove h2 --wait 100
    working
    stop_loads
    even h1 h3 h4
    [ -z "$("$hosts" pids h2)$(ls "$HOSTS_STATE/h2.disk")" ] || fail "something is left on h2"
    whole "$work/first.yaml"

    if [ "${CAPSTAN_TEST_SHORT:-0}" != 1 ]; then
        # h1 has the only member of etcd, which stays when its server goes, and then moves.
        admin 0 "4 servers, 12 targets" server add h2 --wait 100
        admin 0 "host h1 has no server, but a member of etcd" server remove s1 --wait 100
        admin 0 " servers stopped" down # s1 too, if it has not ended yet
        admin 0 "3 servers, 12 targets, up on 4 hosts" up --wait 100
        whole "$root/cluster.yaml"
        admin 1 "three of the cluster's hosts" up --etcd-hosts h2,h3
        admin 0 "host h1 has left" up --etcd-hosts h2,h3,h4 --wait 100
        admin 0 "" balance
        even h2 h3 h4
        admin 0 "3 servers stopped" down
        admin 0 "3 servers, 15 targets" target add --total 15 --wait 100
        whole "$root/cluster.yaml"
    else
        echo "left out of a short run: etcd that moves, and more targets"
    fi
    admin 0 "3 servers stopped" down --purge
    [ -z "$(find "$HOSTS_STATE"/h*.disk -mindepth 1)" ] || fail "a purge leaves something"
done
