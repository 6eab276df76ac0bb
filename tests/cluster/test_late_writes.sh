# SPDX-License-Identifier: BSD-3-Clause
# A host's cable is pulled while its programs write, truncate and remove. They fail, or are killed. Another
# host then writes the same files, and those stay when the cable is back. tests/sim/test_late_changes.c has more.
# shellcheck disable=SC2154 # the libraries set work, hosts, capstan and preload
. "$top_srcdir/tests/cluster/hosts.sh"

need python3
need_fuse
hosts_up 3
script=$top_srcdir/tests/cluster/late_writes.py
mkdir "$work/hasty" "$work/patient"

# try_cable 'NAME...' OPTION...: late_writes.py has the names; the options are for the cluster.
try_cable() {
    names=$1
    shift
    root=$work/root$#
    export CAPSTAN_CLUSTER="$root/cluster.yaml"
    on h1 0 "" "$capstan" up --root "$root" --agent "$hosts agent" --hosts h2 --targets 1 --wait 100 "$@"
    for name in $names; do
        echo none | "$hosts" run h1 "$capstan" put - "/$name"
    done
    on h3 0 "" "$capstan" mount --timeout 4 "$work/hasty"
    on h3 0 "" "$capstan" mount --timeout 300 "$work/patient"
    rm -f "$work/opened" "$work/pulled"
    # shellcheck disable=SC2086
    "$hosts" run h3 python3 "$script" "$work" "$preload" $names &
    programs=$!
    soon test -e "$work/opened"
    "$hosts" link h3 down
    touch "$work/pulled"
    wait $programs || fail "the first programs"
    for name in $names; do
        echo later >"$work/later"
        on h1 0 "" env LD_PRELOAD="$preload" dd if="$work/later" of="/capstan/$name" conv=notrunc,fsync
    done
    "$hosts" link h3 up
    soon "$hosts" run h3 "$capstan" ls /
    sleep 8 # TCP has sent again what it still had
    for name in $names; do
        on h1 0 later "$capstan" get "/$name" -
    done
    on h3 0 "" "$capstan" umount "$work/hasty"
    on h3 0 "" "$capstan" umount "$work/patient"
    on h1 0 "" "$capstan" down --root "$root"
}

try_cable 'timed-out cut removed killed-on-mount killed'
try_cable 'timed-out cut removed killed-on-mount killed' --provider 'tcp;ofi_rxm'
