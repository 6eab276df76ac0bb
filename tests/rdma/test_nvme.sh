#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Two copies on QEMU's NVMe drives, under Linux's own driver. A medium error is read from the
# other copy, repaired, logged and counted. A drive at a tenth of its fellow's rate is called slow.
# shellcheck disable=SC2317,SC2154 # cases are called by their names
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
. "$top_srcdir/tests/rdma/lib.sh"

root=/run/site

# order DRIVE FAULT [NUMBER]: as drive_faults.py. A listing is not answered from the cache.
order() {
    echo "$*" >"$orders/next" && mv "$orders/next" "$orders/order" && soon is_obeyed
}

is_obeyed() { [ -z "$(ls "$orders")" ]; }

device_of() {
    local controller
    controller=$(grep -l "^drive$1" /sys/class/nvme/*/serial | cut -d / -f 5)
    echo "/dev/${controller}n1"
}

tells() { capstan "${@:2}" 2>&1 | grep -E -- "$1"; }

# Without authentication etcd has no TLS, whose handshakes are slow in emulation.
start() {
    [ ! -e $root ] || return 0
    mkdir -m 700 $root $root/s1 $root/s2
    for n in 1 2; do
        mkfs.ext4 -q -b 4096 -E nodiscard "$(device_of $n)" &&
            mount -o noinit_itable "$(device_of $n)" $root/s$n || return 1
    done
    capstan up --servers 2 --targets 1 --copies 2 --auth none --wait $patience_s &&
        soon tells 'redundancy.*full' status
}

case_medium_error() {
    local object block
    capstan put data /data || return 1
    sync
    object=$(find $root/s1/t1/objects -type f -size +900k | head -n 1)
    block=$(filefrag -v "$object" | awk '$1 == "0:" { print $4 + 5 }')
    order 1 bad $((block * 8)) || return 1
    says "No data available" dd if="$object" of=/dev/null iflag=direct bs=4k skip=5 count=1 || return 1
    echo 3 >/proc/sys/vm/drop_caches
    capstan get /data back && cmp data back || return 1
    soon grep "$(basename "$object")" $root/s1.log || return 1
    order 1 sound # a real drive remaps the block when it is written
    tells '"sums_mended": [1-9]' status --json && capstan scrub
}

megabytes_read() { awk '{ print int($3 * 512 / 1e6) }' "/sys/block/$(basename "$(device_of "$1")")/stat"; }

# The other users of a drive keep it busy, and so tell its rate.
case_slow_drive() {
    local loads=() found=0 before began rate
    order 1 rate 500000000 && order 2 rate 500000000 || return 1
    for n in 1 1 2 2; do
        sh -c "while dd if=$(device_of $n) of=/dev/null iflag=direct bs=4M status=none; do :; done" &
        loads+=($!)
    done
    before=$(megabytes_read 1) began=$SECONDS
    sleep 10
    rate=$((($(megabytes_read 1) - before) * 1000000 / (SECONDS - began)))
    echo "a sound drive reads $rate bytes a second"
    # On a busy machine the processors limit both drives. Neither then counts as flash, and a
    # slow one must differ by a factor of 20.
    ! tells 'is slow' status && order 2 rate $((rate / (rate < 400000000 ? 40 : 10))) &&
        patience_s=${SLOW_S:-300} soon tells "server s2: the disk of .* is slow" status || found=1
    kill "${loads[@]}"
    return $found
}

inside() {
    orders=$1
    guest_enter
    rdma link delete "$GUEST_DEVICE" # TCP is quicker in emulation
    export CAPSTAN_ROOT=$root
    run_cases start medium_error slow_drive
    verdict
}

[ $# = 0 ] || { "$@"; exit; }
command -v etcd >/dev/null || { echo "skipped: no etcd on this machine"; exit 77; }
guest_prepare
mkdir "$work/orders"
GUEST_QEMU="-qmp unix:$work/qmp,server=on,wait=off"
for n in 1 2; do
    truncate -s 1G "$work/drive$n"
    GUEST_QEMU+=" -blockdev file,node-name=file$n,filename=$work/drive$n,cache.no-flush=on"
    GUEST_QEMU+=" -blockdev raw,node-name=raw$n,file=file$n -device nvme,drive=raw$n,serial=drive$n"
done
python3 "$top_srcdir/tests/rdma/drive_faults.py" "$work/qmp" "$work/orders" &
faults=$!
(GUEST_QEMU=$GUEST_QEMU GUEST_SHARE=$work/orders GUEST_CPUS=2 guest_run inside "$work/orders")
status=$?
kill $faults
exit $status
