#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/lib/hosts.py, benchmarks/peers --hosts, benchmarks/copies and
# benchmarks/failover: ranks on two hosts have nothing in common but the network, speed
# and processor time are told, and hosts go with the process that made them, however it
# ends. Without root, in a user namespace.
set -eu
. "$top_srcdir/tests/lib/common.sh"

if [ ! -x "$top_builddir/src/tools/capstan" ]; then
    echo "no capstan program in this build tree"
    exit 77
fi
top=$(cd "$top_srcdir" && pwd)
build=$(cd "$top_builddir" && pwd)
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        unshare -r "$@"
    fi
}
if ! as_root unshare --net --uts --ipc --mount --pid --fork true; then
    echo "this machine does not permit namespaces"
    exit 77
fi
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

rc=0
as_root env PYTHONPATH="$top/benchmarks" timeout 60 python3 - "$dir" \
    >"$dir/out" 2>"$dir/err" <<'PY' || rc=$?
import os, pathlib, signal, sys
from lib.hosts import Hosts
from lib.ranks import launch
work = pathlib.Path(sys.argv[1])
hosts = Hosts(2, work)
say = """hostname; cat /proc/sys/kernel/random/boot_id
    touch /dev/shm/$OMPI_COMM_WORLD_RANK; sleep 1; echo /dev/shm/*"""
said = launch(2, os.environ, ["sh", "-c", say],
              hosts.mpirun([hosts[0], hosts[1]], 2)).split()
assert len(said) == len(set(said)) == 6, said
assert {"h1", "h2", "/dev/shm/0", "/dev/shm/1"} < set(said), said
hosts[0].run("sh", "-c", f"sleep 1234 >/dev/null 2>&1 & readlink /proc/self/ns/pid"
             f" >{work}/space")
os.kill(os.getpid(), signal.SIGKILL)
PY
[ "$rc" = 137 ] || fail "status $rc: $(cat "$dir/err")"
space=$(cat "$dir/space")
tries=0
while readlink /proc/[0-9]*/ns/pid 2>/dev/null | grep -qF "$space"; do
    tries=$((tries + 1))
    [ "$tries" -lt 100 ] || fail "processes of a host are left"
    sleep 0.1
done

as_root timeout 120 python3 "$top/benchmarks/peers" --hosts --quick --load own \
    --rows hard,random --faces automatic --build "$build" --json "$dir/json" \
    >"$dir/out" 2>"$dir/err" || fail "$(cat "$dir/err")"
cat "$dir/out"
tcp=yes
command -v iperf3 >/dev/null || tcp=no
[ "$tcp" = yes ] || grep -q 'without plain TCP: iperf3 is not installed' \
    "$dir/err" || fail "$(cat "$dir/err")"
python3 - "$dir/json" "$tcp" <<'PY'
import json, sys
rows = json.load(open(sys.argv[1]))["rows"]
seen = {(r["row"], r["verb"]) for r in rows}
wanted = {("hard", "read"), ("hard", "write"), ("random", "read")}
if sys.argv[2] == "yes":
    wanted |= {("tcp", "read"), ("tcp", "write")}
assert seen == wanted, seen ^ wanted
for r in rows:
    assert 0 < r["least"] <= r["median"] <= r["most"], r
    assert r["servers_s_gib"] > 0 and r["ranks_s_gib"] >= 0, r
PY

as_root timeout 120 python3 "$top/benchmarks/copies" --quick --rows hard \
    --places memory --mib 64 --without-gluster --build "$build" \
    --json "$dir/json" >"$dir/out" 2>"$dir/err" || fail "$(cat "$dir/err")"
cat "$dir/out"
python3 - "$dir/json" <<'PY'
import json, sys
found = json.load(open(sys.argv[1]))
assert [r["face"] for r in found["rows"]] == ["one", "two"], found["rows"]
for r in found["rows"]:
    assert 0 < r["least"] <= r["median"] <= r["most"], r
    assert r["servers_s_gib"] > 0, r
fill, = found["fills"]
assert fill["place"] == "memory"
assert all(fill[key] > 0 for key in fill if key != "place"), fill
PY

if [ "$(id -u)" = 0 ] && [ -c /dev/fuse ] && losetup -f >/dev/null 2>&1 &&
    command -v etcd >/dev/null; then
    timeout 120 python3 "$top/benchmarks/failover" --quick --sides capstan \
        --faults disk,host --seconds 1 --mib 4 --files 10 --build "$build" \
        --json "$dir/json" >"$dir/out" 2>"$dir/err" || fail "$(cat "$dir/err")"
    cat "$dir/out"
    python3 - "$dir/json" <<'PY'
import json, sys
figures = json.load(open(sys.argv[1]))["figures"]
assert [figure["fault"] for figure in figures] == ["disk", "host"], figures
for figure in figures:
    assert figure["errors"] == figure["wrong_bytes"] == 0, figure
    assert figure["failed_seeds"] == figure["differences"] == 0, figure
    assert figure["longest_s"] > 0 and figure["whole_s"] > 0, figure
    assert figure["pieces"] > 2 * (4 + 10) and figure["seeds"] >= 2, figure
PY
else
    echo "no failover: it needs root, /dev/fuse, a loop device and etcd"
fi
echo ok
