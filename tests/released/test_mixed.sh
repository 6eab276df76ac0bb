# SPDX-License-Identifier: BSD-3-Clause
# Clients of the previous release on this release's servers, and the other way round: the
# conformance program, the model test on a mount and with the preload library, tools and Python.
# MIXED_SEEDS: of each (4; 20 without CAPSTAN_TEST_SHORT).
. "$top_srcdir/tests/released/mixed.sh"
[ ! -w /dev/shm ] || export TMPDIR=/dev/shm
. "$top_srcdir/tests/posix/lib.sh"
need_fuse
/usr/bin/python3 -c 'import mpi4py, numpy' 2>/dev/null || skip "no mpi4py, or no numpy"

seeds=${MIXED_SEEDS:-$((${CAPSTAN_TEST_SHORT:-0} ? 4 : 20))}
first=$(($$ % 10000))
model=$top_builddir/tests/posix/model
conformance=$top_builddir/tests/mpi/conformance
echo "from seed $first"
mkdir "$work/oracle" "$work/mnt" "$work/tree"
mounts=$work/mnt
for i in 1 2 3 4 5; do
    head -c $((i * 700000)) /dev/urandom >"$work/tree/$i.bin"
done

ranks() {
    timeout 500 "$MPIRUN" --oversubscribe --bind-to none "$@" </dev/null
}

# clients old|new
clients() {
    cap=$(tool "$1")
    as "$1" ranks -n 3 "$conformance" --start $first --seeds "$seeds" capstan:/conformance ||
        fail "the conformance program with the $1 MPI-IO"
    as "$1" "$cap" mkdir /model
    as "$1" "$cap" mount --log "$work/mount.log" "$work/mnt" || fail "the $1 mount"
    "$model" "$work/mnt/model" "$work/oracle" $first "$seeds" || fail "the model on the $1 mount"
    "$cap" umount "$work/mnt" || fail "umount"
    as "$1" env LD_PRELOAD="$(build_of "$1")/src/posix/.libs/libcapstan_posix.so" \
        "$model" /capstan/model "$work/oracle" $first "$seeds" || fail "the $1 preload library"
    rm -rf "$work/back"
    for command in "put -r $work/tree /tree" "clone /tree /clone" "get -r /clone $work/back" \
        "pack $work/tree capstan:/set" "ls -l /" "ls /" df scrub fsck quota "status --json"; do
        # shellcheck disable=SC2086
        as "$1" "$cap" $command >"$work/said" 2>&1 || fail "$1 capstan $command: $(cat "$work/said")"
    done
    diff -r "$work/tree" "$work/back" || fail "the $1 tools bring other bytes back"
    as "$1" /usr/bin/python3 -c '
import capstan, numpy
with capstan.Dataset("capstan:/set", batch=1, epochs=1) as data:
    assert sorted(sample.number for batch in data for sample in batch) == list(range(5))
capstan.save_checkpoint("capstan:/checkpoint", {"w": numpy.arange(9), "epoch": 7})
state, _ = capstan.load_checkpoint("capstan:/checkpoint")
assert state["epoch"] == 7 and list(state["w"]) == list(range(9))' || fail "the $1 Python package"
}

# servers old|new
servers() {
    rm -rf "$root"
    SLURM_JOB_ID='' "$(tool "$1")" up --root "$root" --servers 2 --targets 5 --wait 100 ||
        fail "$1 capstan up"
}

echo "--- new clients, old servers"
servers old
clients new
gives 0 "" check --root "$root"
gives 1 "runs an older release" mkdir --root "$root" --names 100000 /wide
gives 0 "" mkdir --root "$root" --names-below 100000 /hinted
gives 0 "" mkdir --root "$root" /hinted/narrow
as old "$(tool old)" ls /hinted/narrow || fail "a directory is wide before the upgrade"

echo "--- the way back, with a stop"
gives 0 "capstan upgrade finish" upgrade --root "$root" servers
gives 0 "" mkdir --root "$root" /hinted/still
gives 0 "" down --root "$root"
"$(tool old)" up --root "$root" --wait 100 || fail "the old release does not come back"
as old "$(tool old)" ls /hinted/still || fail "what the new servers stored"
as old "$(tool old)" fsck || fail "what the new servers stored"
gives 0 "" upgrade --root "$root" servers
gives 0 "" upgrade --root "$root" finish
gives 0 "" down --root "$root"
if "$(tool old)" up --root "$root" >"$work/said" 2>&1; then
    fail "the old release starts after the finish"
fi
grep -q "format version 4" "$work/said" || fail "it does not say why: $(cat "$work/said")"
gives 0 "" target add --root "$root" --total 12 --wait 100
gives 0 '"level": 1' upgrade --root "$root" --json
gives 0 "" down --root "$root"

echo "--- old clients, new servers"
servers new
gives 0 '"level": 1' upgrade --root "$root" --json
gives 0 "" mkdir --root "$root" --names 100000 /wide
gives 0 "width        10" stat --root "$root" /wide
gives 1 "is narrow" mkdir --root "$root" -p --names 100000 /
gives 0 "" put --root "$root" "$work"/tree/* /wide
clients old
for command in "ls /wide" "stat /wide/1.bin" "stat /wide/none" "mkdir /wide/new" \
    "mv /tree /wide/tree" "rm -r /wide"; do
    # shellcheck disable=SC2086
    if as old "$(tool old)" $command >"$work/said" 2>&1; then
        fail "the old $command works in a wide directory"
    fi
    grep -q "needs a client of Capstan 0.4" "$work/said" || fail "$command: $(cat "$work/said")"
done
[ "$("$capstan" ls --root "$root" /wide | wc -l)" = 5 ] || fail "the wide directory has changed"

echo "--- an old client writes beyond the columns that a new one has used"
gives 0 "" put --root "$root" "$work/tree/3.bin" /grown
cp "$work/tree/3.bin" "$work/grown"
for file in /capstan/grown "$work/grown"; do
    as old env LD_PRELOAD="$(build_of old)/src/posix/.libs/libcapstan_posix.so" \
        dd if="$work/tree/1.bin" of="$file" bs=1M seek=8 conv=notrunc || fail "the old dd"
done
gives 0 "" get --root "$root" /grown "$work/grown.back"
cmp "$work/grown" "$work/grown.back" || fail "the old client's bytes are not seen"

echo "--- ranks of both"
cat >"$work/rank" <<'END'
. "$top_srcdir/tests/released/mixed.sh"
as "$1" /usr/bin/python3 -c '
from mpi4py import MPI
try:
    MPI.File.Open(MPI.COMM_WORLD, "capstan:/tree/1.bin")
except MPI.Exception as error:
    open("'"$2/said-$1"'", "w").write(error.Get_error_string())'
END
export root CAPSTAN_TEST_PREVIOUS="$previous"
ranks -n 1 sh "$work/rank" old "$work" : -n 1 sh "$work/rank" new "$work" || fail "a mixed job"
[ -s "$work/said-old" ] || fail "the old rank has opened the file"
grep "different releases of Capstan, $PREVIOUS_RELEASE and" "$work/said-new" ||
    fail "the new rank says: $(cat "$work/said-new")"
