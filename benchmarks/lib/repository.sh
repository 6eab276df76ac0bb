# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2154
# A GlusterFS volume on h5, as the repository of a cluster on h1 to h4. It comes after
# filesystems.sh. The cluster has eth0 to itself, and the repository eth1.
#
#   repository_up MBIT          start it, limit each host's link to it, and mount it at $mnt on h5
#   repository_mount HOST...    mount it there, anew, with the array repository_options

repository_up() {
    local shape=(root tbf rate "${1}mbit" burst 32kb latency 200ms) dir h
    "$hosts" cards 2
    repository=$(on h5 ip -4 -o address show eth1 | awk -F '[ /]+' '{ print $4 }')
    for dir in /var/lib/glusterd /var/log/glusterfs /run; do on h5 mount -t tmpfs tmpfs $dir; done
    on h5 glusterd
    until_ok on h5 gluster --mode=script volume create v "$repository:$work/brick" force
    on h5 gluster volume start v
    repository_mount h5
    for h in h{1..4}; do
        on "$h" tc qdisc replace dev eth1 "${shape[@]}"
        tc -n "${HOSTS_STATE##*/}-switch" qdisc replace dev "$h-1" "${shape[@]}"
    done
}

repository_mount() {
    local h
    for h; do
        if on "$h" mountpoint -q "$mnt"; then on "$h" umount "$mnt"; fi
        on "$h" glusterfs "${repository_options[@]}" -l "$work/$h.log" -s "$repository" --volfile-id v "$mnt"
    done
}
