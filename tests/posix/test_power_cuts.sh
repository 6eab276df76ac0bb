#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The power goes after each step of the recipes of recipes.py, through a mount and under the preload
# library. The server's disk is an ext4 that is shut down without a flush. The recipes run on that
# ext4 itself too, to show that they ask for no more than it gives.
#
# A short run cuts only after each recipe's last step, and leaves out ext4 and two recipes under the
# preload library. WAYS names the ways.
# shellcheck disable=SC2154 # the libraries set work, root, preload and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

PATH=$PATH:/usr/sbin:/sbin
own_mounts
need_fuse
need mkfs.ext4 git /usr/bin/python3
disk=$root/s1
mkdir -p "$disk"
truncate -s 2G "$work/image"
mkfs.ext4 -q "$work/image"
mount -o loop "$work/image" "$disk" 2>"$work/said" || skip "no loop device: $(cat "$work/said")"
rmdir "$disk/lost+found"

# The server is killed, since an orderly stop would only wait for its disk.
power_off() {
    pid=$(server_pid s1 2>/dev/null) || pid=
    [ ! -d "$work/mount" ] || "$capstan" umount "$work/mount" >/dev/null 2>&1 || :
    [ -z "$pid" ] || kill -9 "$pid" 2>/dev/null || :
    rm -f "$root/s1.pid"
    soon umount "$disk" 2>/dev/null
}
trap 'power_off || :; end' EXIT

# power_cycle WAY OPTIONS: start the disk and the way to it anew, and set top and under
power_cycle() {
    power_off || fail "the disk stays busy"
    options=$2 top=$work/mount under='env'
    mount -o "loop,$options" "$work/image" "$disk"
    [ "$1" = ext4 ] || cluster_up --servers 1 --targets 4 >/dev/null
    case $1 in
    ext4) top=$disk ;;
    mount) mount_up "$top" --lazy -o "$options" ;;
    preload) top=/capstan under="env LD_PRELOAD=$preload" ;;
    esac
}

recipes() {
    $under timeout 300 /usr/bin/python3 "$top_srcdir/tests/posix/recipes.py" "$@" </dev/null
}

# cut_after WAY RECIPE STEPS
cut_after() {
    echo "$1: $2, cut after step $3"
    dir=$top/$1.$2.$3
    recipes prepare "$2" "$dir" || fail "prepare"
    recipes cut "$2" "$dir" "$3" "$disk" || fail "the steps"
    power_cycle "$1" "$options"
    recipes check "$2" "$dir" "$3" || fail "$1: $2 has lost something after step $3"
}

under='env'
recipes list >"$work/recipes"
[ -n "${CAPSTAN_TEST_SHORT-}" ] && ways="mount preload" || ways="mount preload ext4"
[ -z "${CAPSTAN_TEST_SHORT-}" ] ||
    echo "left out of a short run: ext4, two recipes of the preload library, all cuts but the last"
for way in ${WAYS:-$ways}; do
    while read -r recipe count <&3; do
        case $way.$recipe.${CAPSTAN_TEST_SHORT:+short} in
        preload.dirsync.* | preload.tree.short | preload.replace.short) continue ;;
        esac
        [ "$recipe" = dirsync ] && next="$way dirsync" || next="$way rw"
        [ "$next" = "${running-}" ] || power_cycle "${next% *}" "${next#* }"
        running=$next
        for step in $(seq $((${CAPSTAN_TEST_SHORT:-0} ? count : 1)) "$count"); do
            cut_after "$way" "$recipe" "$step"
        done
    done 3<"$work/recipes"
done
