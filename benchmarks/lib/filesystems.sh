# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash
# File systems on test hosts, for the scripts `everyday`, `hdf5_jobs` and `io500`, which source this
# and set `tree`. h1 and h2 serve from memory; h3 and h4 mount at $mnt. Each system has its default
# settings and one copy.
#
#   installed_peers      prints those of moosefs, cephfs and gluster that are installed
#   system_up SYSTEM     a peer; capstan; close-to-open; local; or the path of another built
#                        checkout, for its Capstan. Exits with 2 if it does not start
#   system_down
#   serve_from_disk DIR  later systems keep their data in $disk, a new directory there
#   on HOST COMMAND...
#
# Options (lib/options.sh), or the variables of the same names in capitals:
#   --mount OPTIONS   for `capstan mount` of the system capstan
#   --up OPTIONS      for `capstan up`
#   --mbit N          limit the links' bandwidth
#   --warm GIB        memory that a virtual machine is to keep from its host (warm_memory.py)
#
# Needs root and iproute2, and for the peers: moosefs-master moosefs-chunkserver
# moosefs-client; ceph-mon ceph-osd ceph-mds ceph-fuse; glusterfs-server.
hosts=${tree:?}/tests/lib/hosts build=${build:-$tree/build}
[ "$(id -u)" = 0 ] || { echo "${0##*/}: test hosts need root" >&2; exit 2; }
work=$(mktemp -d)
mount -t tmpfs -o size=12G,mode=755 tmpfs "$work"
data=$work/data mnt=$work/mnt disk=
export HOME=$work HOSTS_STATE=$work/fs$$
trap '"$hosts" down 2>/dev/null; umount -l "$work"; rmdir "$work"; rm -rf --one-file-system "$disk"' EXIT
trap 'exit 1' HUP INT TERM
if [ -n "${WARM:-}" ]; then
    coproc warm { exec /usr/bin/python3 "${BASH_SOURCE[0]%/*}/warm_memory.py" "$WARM"; }
    read -r _ <&"${warm[0]}"
fi

on() { "$hosts" run "$@"; }
address() { awk -v name="$1" '$2 == name { print $1 }' "$HOSTS_STATE/hosts"; }
until_ok() { for _ in $(seq 60); do "$@" && return; sleep 1; done; return 1; }
has() { for program in "$@"; do command -v "$program" >/dev/null || return 1; done; }

serve_from_disk() {
    disk=$(mktemp -d -p "$(realpath "$1")")
    data=$disk/data
}

installed_peers() {
    if has mfsmaster mfschunkserver mfsmount; then echo moosefs; fi
    if has ceph-mon ceph-osd ceph-mds ceph-fuse; then echo cephfs; fi
    if has glusterd glusterfs; then echo gluster; fi
}

start_local() { for h in h3 h4; do on $h mount --bind "$data" "$mnt"; done; }

# start_capstan TREE [OPTION...]
start_capstan() { start_build "$1/build" "${@:2}"; }

# start_build BUILD [OPTION...]
start_build() {
    local capstan=$1/src/tools/capstan h
    shift
    # shellcheck disable=SC2086
    on h3 "$capstan" up --hosts h1,h2 --agent "$hosts agent" --root "$data" ${UP:-}
    for h in h3 h4; do on $h "$capstan" mount "$@" "$mnt"; done
}

start_moosefs() {
    local h common='WORKING_USER = root\nWORKING_GROUP = root\nNICE_LEVEL = 0\nDATA_PATH = %s\n'
    mkdir "$data/master"
    printf 'MFSM NEW' >"$data/master/metadata.mfs"
    echo '* / rw,alldirs,admin,maproot=0:0' >"$data/exports"
    # shellcheck disable=SC2059
    printf "${common}EXPORTS_FILENAME = %s\n" "$data/master" "$data/exports" >"$data/master.cfg"
    on h1 mfsmaster -c "$data/master.cfg" start
    for h in h1 h2; do
        mkdir -p "$data/$h/chunks"
        echo "$data/$h/chunks" >"$data/$h.hdd"
        # shellcheck disable=SC2059
        printf "${common}HDD_CONF_FILENAME = %s\nMASTER_HOST = %s\n" "$data/$h" "$data/$h.hdd" \
            "$(address h1)" >"$data/$h.cfg"
        on $h mfschunkserver -c "$data/$h.cfg" start
    done
    for h in h3 h4; do on $h mfsmount -H "$(address h1)" -o mfsnice=0 "$mnt"; done
    on h3 mfssetgoal 1 "$mnt"
    on h3 mfssettrashtime 0 "$mnt"
    sleep 8
}

start_cephfs() {
    local id h
    id=$(cat /proc/sys/kernel/random/uuid)
    export CEPH_CONF=$data/ceph.conf
    cat >"$CEPH_CONF" <<END
[global]
fsid = $id
mon host = $(address h1)
public network = $(address h1 | cut -d. -f1-3).0/24
auth cluster required = none
auth service required = none
auth client required = none
osd pool default size = 1
osd objectstore = memstore
memstore device bytes = 3G
run dir = $data
log file = $data/\$name.log
mon data = $data/mon
osd data = $data/osd\$id
mds data = $data/mds
END
    mkdir "$data"/{mon,mds,osd0,osd1}
    monmaptool --create --add a "$(address h1)" --fsid "$id" "$data/monmap"
    on h1 ceph-mon --mkfs -i a --monmap "$data/monmap"
    on h1 ceph-mon -i a
    for h in 0 1; do
        id=$(cat /proc/sys/kernel/random/uuid)
        on h1 ceph osd new "$id"
        on h$((h + 1)) ceph-osd -i $h --mkfs --osd-uuid "$id"
        until_ok on h$((h + 1)) ceph-osd -i $h # the monitor sometimes refuses its first command
    done
    on h1 ceph osd pool create data 16
    on h1 ceph osd pool create names 8
    on h1 ceph fs new fs names data
    on h2 ceph-mds -i a
    until_ok on h1 sh -c 'ceph mds stat | grep up:active'
    for h in h3 h4; do on $h ceph-fuse "$mnt"; done
}

start_gluster() {
    local h dir
    for h in h1 h2; do
        for dir in /var/lib/glusterd /var/log/glusterfs /run; do on $h mount -t tmpfs tmpfs $dir; done
        on $h glusterd
    done
    until_ok on h1 gluster peer probe "$(address h2)"
    until_ok on h1 gluster --mode=script volume create v "$(address h1):$data/1" "$(address h2):$data/2" force
    on h1 gluster volume start v
    for h in h3 h4; do on $h glusterfs -l "$data/$h.log" -s "$(address h1)" --volfile-id v "$mnt"; done
}

start() {
    # shellcheck disable=SC2086
    case $1 in
    capstan) start_build "$build" ${MOUNT:-} ;;
    close-to-open) start_build "$build" --close-to-open ;;
    */*) start_capstan "$(cd "$1" && pwd)" ;;
    local | moosefs | cephfs | gluster | preload | mpi-io | fuse) "start_$1" ;;
    *) echo "no such system"; return 1 ;;
    esac
}

system_up() {
    mkdir -p "$data" "$mnt"
    "$hosts" up 4 >/dev/null
    ( set -e; start "$1" ) >"$work/log" 2>&1 </dev/null &
    wait $! || { echo "$1 does not start: $(tail -n 3 "$work/log")" >&2; exit 2; }
    [ -z "${MBIT:-}" ] || "$hosts" limit "$MBIT"
}

system_down() {
    "$hosts" down
    rm -rf --one-file-system "$data"
}
