# SPDX-License-Identifier: BSD-3-Clause
# Coded files by every interface: whole, and with two slices of each file gone.
# shellcheck disable=SC2154 # the libraries set work, capstan and python
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"
need_fuse
need etcd
find_python json || skip "$python_lacks"

big=9437184
source=$work/source
weights='
import sys, numpy, capstan
w = numpy.arange(400000)
if sys.argv[1] == "save":
    capstan.save_checkpoint("capstan:/data/weights", {"w": w})
else:
    assert (capstan.load_checkpoint("capstan:/data/weights")[0]["w"] == w).all()'
samples='
import sys, capstan
records = open(sys.argv[1], "rb").read()
with capstan.Dataset("capstan:/data/set", batch=50, epochs=1) as data:
    got = {sample.number: bytes(sample) for batch in data for sample in batch}
assert b"".join(got[number] for number in sorted(got)) == records'

cap() {
    gives 0 "" "$@" >/dev/null
}

read_by_tools() {
    rm -rf "$work/got" "$work/synced"
    cap get -r /data "$work/got"
    cap sync capstan:/data "$work/synced"
    cap cp capstan:/data/big capstan:/copy
    diff -r -x weights "$source" "$work/got" && diff -r -x weights "$source" "$work/synced" &&
        "$capstan" get /copy - | cmp - "$source/big" || fail "the tools"
}

read_by_programs() {
    mpi 3 "$top_builddir/tests/cluster/read_shared" capstan:/data/big $big 1 || fail "MPI-IO"
    mpi 1 "$top_builddir/tests/mpiio/test_thread" capstan:/data/big "$source/big" ||
        fail "reads in the background"
    load 2 capstan:/data/set flat="$source/set/records" batch=100 epochs=2
    "$python" -c "$samples" "$source/set/records" || fail "the loader without MPI"
    mpi 2 "$python" -c "$weights" load || fail "weights"
    preloaded cat /capstan/data/big | cmp - "$source/big" || fail "the preload library"
    dd if="$work/mnt/data/big" iflag=nocache count=0 status=none
    cmp "$work/mnt/data/big" "$source/big" || fail "the mount"
}

is_still_coded() {
    "$capstan" ec status --json | grep -q '"coded_files": 3,' ||
        fail "files were fetched back: $("$capstan" ec status /data)"
}

mkdir -p "$source/set"
"$python" -c '
import random, sys
block = bytes(((i * 131) ^ (i >> 9)) & 255 for i in range(1 << 17))
open(sys.argv[1] + "/big", "wb").write(block * (int(sys.argv[2]) >> 17))
open(sys.argv[1] + "/set/records", "wb").write(random.randbytes(3000000))' "$source" $big
cap index --record-size 3000 "$source/set"
cluster_up --servers 6 --targets 1 --copies 3
cap put -r "$source" /data
"$python" -c "$weights" save || fail "save"
mount_up "$work/mnt"
exec 3<"$work/mnt/data/big"
cap ec enable
cap ec encode -r /data
cmp - "$source/big" <&3 || fail "a file that was open before it was coded"
exec 3<&-

echo "--- whole slices"
read_by_tools
read_by_programs
is_still_coded

echo "--- two servers are gone"
# Both have a data slice of the large file.
servers=$("$capstan" stat --json /data/big | "$python" -c '
import json, subprocess, sys
status = json.loads(subprocess.check_output([sys.argv[1], "ec", "status", "--json"]))
servers = {target["id"]: target["server"] for target in status["slice_targets"]}
print(*(servers[one["target"]] for one in json.load(sys.stdin)["slices"][1:3]))' "$capstan")
for server in $servers; do
    kill -9 "$(server_pid "$server")"
done
read_by_tools &
background=$!
read_by_programs
wait $background || exit 1
background=
cap backup "$work/backup" /data
cap backup --restore --to /restored "$work/backup"
"$capstan" get /restored/data/big - | cmp - "$source/big" || fail "the backup"
