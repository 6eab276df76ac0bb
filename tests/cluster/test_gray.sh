# SPDX-License-Identifier: BSD-3-Clause
# A real disk that turns slow, hangs and loses a read, with two copies: its server gives way, status names
# the disk, and the bytes stay right. tests/sim/test_gray.c has the timing, and faults of links.
# shellcheck disable=SC2154
. "$top_srcdir/tests/cluster/hosts.sh"

need etcd
[ -c /dev/fuse ] || skip "no /dev/fuse"
losetup -f >/dev/null 2>&1 || skip "no loop device"
hosts_up 3
root=$work/gray
export CAPSTAN_CLUSTER="$root/cluster.yaml" CAPSTAN_TIMEOUT_MS=100000
head -c 4000000 /dev/urandom >"$work/data"

delay_ms() { truncate -s "$1" "$work/delay"; }
trap 'delay_ms 0; chmod -x "$work/delay"; end_hosts' EXIT

# shellcheck disable=SC2046
$CC -o "$work/paced_disk" "$top_srcdir/tests/lib/paced_disk.c" $(pkg-config --cflags --libs fuse3)
touch "$work/device"
on h3 0 "" sh -ec 'truncate -s 1G /dev/shm/image; mkfs.ext4 -q -b 4096 -J size=4 /dev/shm/image'
on h3 0 "" "$work/paced_disk" /dev/shm/image "$work/delay" "$work/device"
loop=$("$hosts" run h3 losetup -f --show --direct-io=on "$work/device") || skip "no loop device on FUSE"
mkdir -m 700 "$root" "$root/s1" "$root/s2"
mounted=0
"$hosts" run h2 mount -o noinit_itable "$loop" "$root/s2" || mounted=$?
losetup -d "$loop" # it goes with its mount
[ $mounted = 0 ] || skip "no loop device can be mounted"
on h1 0 "" mount -t tmpfs tmpfs "$root/s1"
on h1 0 "" "$capstan" up --root "$root" --agent "$hosts agent" --hosts h1,h2 --targets 1 --copies 2 \
    --stripe-size 256k --wait 100

# says PATTERN ARGUMENT...: the command prints that
says() {
    pattern=$1
    shift
    "$hosts" run h3 "$capstan" "$@" 2>&1 | tee "$work/told"
    grep -q "$pattern" "$work/told"
}

await() { soon says "$@"; }

has_data() {
    on h3 0 "" "$capstan" get "$1" "$work/back"
    cmp "$work/data" "$work/back" || fail "$1 has other bytes"
    rm "$work/back"
}

await 'redundancy.*full' status
on h3 0 "" "$capstan" put "$work/data" /first

echo "a slow disk"
delay_ms 30
await "server s2: the disk of $root/s2/.* is slow" status
await 's1.*serves' target show 2
has_data /first
delay_ms 0
await 'redundancy.*full' status

echo "a hung disk"
delay_ms 100000000
on h3 0 "" "$capstan" put "$work/data" /second
has_data /second
await 'redundancy.*degraded' status
delay_ms 0
await 'redundancy.*full' status
on h3 0 "" "$capstan" scrub
has_data /second

echo "a lost read"
for stripe in 0 1; do
    printf 'this block is lost' | dd of="$work/data" bs=256k seek=$stripe conv=notrunc status=none
done
on h3 0 "" "$capstan" put "$work/data" /lost
on h3 0 "" "$capstan" target handover 2 s2
on h2 0 "" sh -c 'sync -f "$1"; find "$1" -type f -exec dd if={} iflag=nocache count=0 status=none \;' - "$root/s2"
chmod +x "$work/delay"
has_data /lost
await 's1.*serves' target show 2
chmod -x "$work/delay"
await 'redundancy.*full' status
