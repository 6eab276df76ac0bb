# SPDX-License-Identifier: BSD-3-Clause
# A cluster of version 0.2 (commit d7fdc20) opens whole, on either copy of each target:
# three servers, two copies of which one was moved, etcd's data, a throw-away secret, a
# packed dataset and a checkpoint. The map in etcd names /srv/sample and fixed ports, so
# the test has its own mounts and network.
if [ -z "$IS_UNSHARED" ]; then
    [ "$(id -u)" = 0 ] || as_root=--map-root-user
    unshare $as_root --mount --net true ||
        { echo "skipped: no mount and network namespaces here"; exit 77; }
    IS_UNSHARED=1 exec unshare $as_root --mount --net sh "$0"
fi
sample=$top_srcdir/tests/released/sample-0.2
. "$top_srcdir/tests/released/samples.sh"
PATH=$PATH:/usr/sbin:/sbin
need etcd ip
case :$top_srcdir:$top_builddir:$work in
*:/srv/*) skip "the test would hide /srv, which it uses" ;;
esac

ip link set lo up || fail "no loopback interface"
mount -t tmpfs sample /srv || skip "nothing can be mounted on /srv"
root=/srv/sample
mkdir "$root"
tar -xJf "$sample/store.tar.xz" --no-same-owner -C "$root"

all_in_sync() {
    for attempt in $(seq 600); do
        ! "$capstan" status --json >"$work/said" 2>&1 || return 0
        sleep 0.1
    done
    fail "not in sync after $attempt looks: $(cat "$work/said")"
}

cluster_up
all_in_sync
"$capstan" target show 1 | grep "s3 .*/copy-1.1" || fail "the moved copy is not there"
is_whole "after the first start"
loads capstan:/set 24 capstan:/checkpoint 'state["epoch"] == 7'

"$capstan" down --root "$root" || fail "down"
cluster_up
all_in_sync
is_whole "after the second start"
for id in 1 2 3; do
    "$capstan" target handover $id || fail "handover of target $id"
done
all_in_sync
is_whole "on the other copies"

grows s4
[ "${CAPSTAN_TEST_SHORT:-0}" = 1 ] || gets_targets 8
