# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# A dataset of three times the scratch on three hosts: --in is refused, and --import reads it.
. "$top_srcdir/tests/job/hosts.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
HOME=$home
for host in h1 h2 h3; do "$hosts" run $host mount -t tmpfs -o size=48m tmpfs "$nvme"; done
run() {
    "$hosts" run h1 capstan run --agent "$hosts agent" --hosts h1,h2,h3 --scratch "$nvme" \
        --targets 1 "$@" 2>report
    rc=$?
    cat report
    return $rc
}

# An epoch in the order of the names, a checkpoint, and a part of a shuffled epoch.
cat >epochs.py <<'END'
import concurrent.futures, os, pathlib, random, sys
names = [f"{n:03}" for n in range(108)]
if sys.argv[1] == "make":
    os.mkdir("data")
    for name in names:
        pathlib.Path("data", name).write_bytes(random.Random(name).randbytes(4 << 20))
    sys.exit()
def read(name):
    assert pathlib.Path("mnt/data", name).read_bytes() == random.Random(name).randbytes(4 << 20)
with concurrent.futures.ThreadPoolExecutor(3) as pool:
    list(pool.map(read, names))
    pathlib.Path("mnt/run/checkpoint").write_bytes(bytes(range(256)) * 40000)
    list(pool.map(read, random.Random(os.environ["CAPSTAN_SEED"]).sample(names, 30)))
END
/usr/bin/python3 epochs.py make

run --in data=/data touch started && fail "an --in that cannot fit"
grep -q "would copy 432.* MiB, but the cluster has room for .* MiB. Use --import" report &&
    [ ! -e started ] || fail "no refusal"
mkdir sparse && truncate -s 200M sparse/holes
run --in sparse=/data true || fail "holes count as data"
echo "ok: --in is refused"

run --import data=/data --out out=/run --mount mnt /usr/bin/python3 epochs.py read ||
    fail "the epochs"
[ "$(stat -c %s out/checkpoint)" = 10240000 ] || fail "no checkpoint"
echo "ok: --import evicts"

# Prefetched files that nobody reads give way to the program's results.
cat >writer <<END
until capstan tier status /data | grep -q " 0 B absent"; do sleep 0.2; done
head -c 36M /dev/urandom >mnt/run/large
END
run --import data=/data --include '00[0-8]' --out out2=/run --mount mnt \
    timeout 100 sh -e writer || fail "unread files fill the scratch"
echo "ok: unread files give way"
