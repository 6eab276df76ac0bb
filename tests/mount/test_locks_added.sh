# SPDX-License-Identifier: BSD-3-Clause
# Targets that a site adds keep locks between mounts, and ACLs, from their first start on. The
# server is started by hand, so no command or upkeep can have prepared them.
# shellcheck disable=SC2154 # the libraries set work and capstan
. "$top_srcdir/tests/lib/common.sh"
need_isolation
. "$top_srcdir/tests/posix/lib.sh"
need_fuse
need flock setfacl

export CAPSTAN_CLUSTER="$work/cluster.yaml"
unset CAPSTAN_ROOT
mkdir -p "$work/srv/1" "$work/a" "$work/b"
cat >"$CAPSTAN_CLUSTER" <<END
cluster: 7d3c1a55
auth: none
servers:
  - name: s1
    node: 127.0.0.1
    targets:
      - {id: 1, service: 24001, directory: $work/srv/1}
END

start() {
    "$top_builddir/src/server/capstan-server" --name s1 >>"$work/s1.log" 2>&1 &
    background=$!
    soon "$capstan" status
}

stop() {
    kill "$background" && wait "$background" || fail "the server: $(cat "$work/s1.log")"
    background=
}

start
stop
gives 0 "" target add --total 4 --timeout 1
start
mounts="$work/a $work/b"
for mount in $mounts; do
    gives 0 "" mount "$mount"
done
for n in $(seq 16); do
    : >"$work/a/$n" || fail "create"
    flock "$work/a/$n" flock --nonblock --conflict-exit-code 9 "$work/b/$n" true
    [ $? = 9 ] || fail "the lock of file $n does not keep the other mount out"
    setfacl -m "u:$(id -u):r" "$work/a/$n" || fail "file $n takes no ACL"
done
for mount in $mounts; do
    gives 0 "" umount "$mount"
done
stop
