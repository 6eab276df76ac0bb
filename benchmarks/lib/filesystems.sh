# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash
# File systems on test hosts, for scripts that set `tree`; turns.sh compares them. h1 and h2 serve from
# memory; h3 and h4 mount at $mnt. Each system keeps one copy. No daemon may raise its priority:
# root's capstan-server would take nice -10, and MooseFS -19. MooseFS has no trash, and GlusterFS gets
# the groups of settings in GLUSTER_GROUPS. All other settings are the defaults.
#
#   installed_peers      prints those of orangefs, cephfs, moosefs and gluster that are installed
#   system_up SYSTEM     a peer; capstan; close-to-open; libfabric; local; or the path of another
#                        built checkout, for its Capstan. Exits with 2 if it does not start.
#                        previous is the last release, whose built checkout the variable PREVIOUS names.
#                        munge is capstan with `--auth munge`; with user-mount and munge-user the user mounts
#   system_down
#   serve_from_disk DIR  later systems keep their data in $disk, a new directory there
#   on HOST COMMAND...
#
# Options (lib/options.sh), or the variables of the same names in capitals:
#   --mount OPTIONS   for `capstan mount` of the system capstan
#   --up OPTIONS      for `capstan up`
#   --busy            keep a computing process on every core; only with turns.sh
#   --mbit N          limit the links' bandwidth
#   --warm GIB        memory that a virtual machine is to keep from its host (warm_memory.py);
#                     with turns.sh 6, or a third of what is available. A further GiB is warmed before each job
#
# Needs root and iproute2, and for the peers: moosefs-master moosefs-chunkserver
# moosefs-client; ceph-mon ceph-osd ceph-mds ceph-fuse; glusterfs-server. hpc_peers.sh tells what OrangeFS needs.
# shellcheck source=benchmarks/lib/hpc_peers.sh
. "${BASH_SOURCE[0]%/*}/hpc_peers.sh"
hosts=${tree:?}/tests/lib/hosts build=${build:-$tree/build}
[ "$(id -u)" = 0 ] || { echo "${0##*/}: test hosts need root" >&2; exit 2; }
CC=$("$tree/src/build/find-cc" "${CC-}") || exit 2
export CC OMPI_CC=$CC
work=$(mktemp -d)
mount -t tmpfs -o size=75%,mode=755 tmpfs "$work"
data=$work/data mnt=$work/mnt agent="$hosts agent" mounter=() disk=
export HOME=$work HOSTS_STATE=$work/fs$$
trap 'for HOSTS_STATE in "$HOSTS_STATE" "$work/fs$$"-*; do "$hosts" down 2>/dev/null; done
    umount -l "$work"; rmdir "$work"; rm -rf --one-file-system "$disk"' EXIT
trap 'exit 1' HUP INT TERM
if [ "${WARM:-0}" != 0 ]; then
    coproc warm { exec /usr/bin/python3 "${BASH_SOURCE[0]%/*}/warm_memory.py" "$WARM"; }
    exec {warm_from}<&"${warm[0]}" {warm_to}>&"${warm[1]}" # subshells lack those of a coprocess
    read -r _ <&"$warm_from"
fi

# Give the next job warm pages, whatever the jobs before it have kept.
warm_again() { [ "${WARM:-0}" = 0 ] || { echo >&"$warm_to" && read -r _ <&"$warm_from"; }; }

on() { setpriv --bounding-set=-sys_nice "$hosts" run "$@"; }
address() { awk -v name="$1" '$2 == name { print $1 }' "$HOSTS_STATE/hosts"; }
until_ok() { for _ in $(seq 60); do "$@" && return; sleep 1; done; return 1; }
has() { for program in "$@"; do command -v "$program" >/dev/null || return 1; done; }

serve_from_disk() {
    disk=$(mktemp -d -p "$(realpath "$1")")
    chmod 755 "$disk"
    data=$disk/data
}

installed_peers() {
    if has pvfs2-server pvfs2fuse; then echo orangefs; fi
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
    on h3 "$capstan" up --hosts h1,h2 --agent "$agent" --root "$data" ${UP:-}
    for h in h3 h4; do on $h "${mounter[@]}" "$capstan" mount "$@" "$mnt"; done
}

start_munge() {
    export CAPSTAN_MUNGE_SOCKET=$HOME/munge/socket
    mkdir "$HOME/munge"
    (umask 077 && head -c 128 /dev/urandom >"$HOME/munge/key")
    on h1 /usr/sbin/munged --socket="$CAPSTAN_MUNGE_SOCKET" --key-file="$HOME/munge/key" \
        --pid-file="$HOME/munge/pid" --log-file="$HOME/munge/log" --seed-file="$HOME/munge/seed"
    agent=$HOME/munge/agent
    cat >"$agent" <<END
#!/bin/bash
exec "$hosts" agent "\$1" "export CAPSTAN_MUNGE_SOCKET=$CAPSTAN_MUNGE_SOCKET;" "\${@:2}"
END
    chmod +x "$agent"
    UP="${UP:-} --auth munge" start capstan
    on h3 "$build/src/tools/capstan" chmod 777 /
}

# The capabilities stand in for fusermount3.
mount_as_user() {
    local caps=+sys_admin,+dac_override
    mounter=(setpriv --reuid user --regid user --clear-groups "--inh-caps=$caps" "--ambient-caps=$caps")
}

# Servers see an ordinary user.
start_munge-user() { mount_as_user && start_munge; }

start_user-mount() { mount_as_user && start capstan && on h3 "$build/src/tools/capstan" chmod 777 /; }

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

start_gluster() {
    local h dir group
    for h in h1 h2; do
        for dir in /var/lib/glusterd /var/log/glusterfs /run; do on $h mount -t tmpfs tmpfs $dir; done
        tar -C /var/lib/glusterd -c groups | on $h tar -C /var/lib/glusterd -x
        on $h glusterd
    done
    until_ok on h1 gluster peer probe "$(address h2)"
    until_ok on h1 gluster --mode=script volume create v "$(address h1):$data/1" "$(address h2):$data/2" force
    for group in ${GLUSTER_GROUPS:-}; do on h1 gluster --mode=script volume set v group "$group"; done
    on h1 gluster volume start v
    mount_gluster
}

mount_gluster() { for h in h3 h4; do on $h glusterfs -l "$data/$h.log" -s "$(address h1)" --volfile-id v "$mnt"; done; }

# forget SYSTEM: empty the caches that its clients have beside the page cache
forget() {
    [[ $1 == cephfs || $1 == gluster ]] || return 0
    for h in h3 h4; do on $h umount "$mnt"; done
    "mount_$1" >/dev/null 2>&1
}

# build_of SYSTEM: prints its build tree, if it is Capstan
build_of() {
    case $1 in
    capstan | close-to-open | cached | libfabric | preload | mpi-io | sealed | plug-ins | posix | library | munge* | user-mount)
        echo "$build" ;;
    previous) realpath -m "${PREVIOUS:?name a built checkout of the last release}/build" ;;
    */*) realpath -m "$1/build" ;;
    esac
}

start() {
    # shellcheck disable=SC2086
    case $1 in
    capstan | preload | mpi-io | sealed | plug-ins) start_build "$build" ${MOUNT:-} ;;
    webdataset | streaming | litdata) start capstan ;;
    libfabric) UP="${UP:-} --provider tcp;ofi_rxm" start capstan ;;
    close-to-open) start_build "$build" --close-to-open ;;
    cached) start_build "$build" --cache 1 --lazy ;;
    gluster-cached) GLUSTER_GROUPS="metadata-cache nl-cache" start_gluster ;;
    previous) start "$(build_of previous)/.." ;;
    */*) start_capstan "$(cd "$1" && pwd)" ;;
    local | orangefs | moosefs | cephfs | gluster | fuse | posix | library | munge | munge-user | user-mount) "start_$1" ;;
    *) echo "no such system"; return 1 ;;
    esac
}

system_up() {
    mkdir -p "$data" "$mnt"
    "$hosts" up 4 >/dev/null
    ( set -e; start "$1" ) >"$HOME/log" 2>&1 </dev/null &
    wait $! || { echo "$1 does not start: $(tail -n 3 "$HOME/log")" >&2; exit 2; }
    [ -z "${MBIT:-}" ] || "$hosts" limit "$MBIT"
}

system_down() {
    "$hosts" down
    rm -rf --one-file-system "$data"
}
