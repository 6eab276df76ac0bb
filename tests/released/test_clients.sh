# SPDX-License-Identifier: BSD-3-Clause
# Clients of the previous release on this tree's servers, and the other way round, as on a host
# whose server is the next to be upgraded. Each release then serves what the other has stored.
#
# MIXED_SEEDS: of each model (2; 20 without CAPSTAN_TEST_SHORT).
# shellcheck disable=SC2154 # the libraries set work, root and capstan
. "$top_srcdir/tests/released/mixed.sh"
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"
need_fuse
/usr/bin/python3 -c 'import mpi4py, numpy' 2>/dev/null || skip "no mpi4py, or no numpy"

seeds=${MIXED_SEEDS:-$((${CAPSTAN_TEST_SHORT:-0} ? 2 : 20))}
first=$((${CAPSTAN_SEED:-$$} % 10000))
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

servers() {
    rm -rf "$root"
    SLURM_JOB_ID='' "$(tool "$1")" up --root "$root" --servers 2 --targets 5 --wait 100 ||
        fail "$1 capstan up"
}

mixed_job_is_refused() {
    cat >"$work/rank" <<'END'
. "$top_srcdir/tests/released/mixed.sh"
as "$1" /usr/bin/python3 -c '
from mpi4py import MPI
try:
    MPI.File.Open(MPI.COMM_WORLD, "capstan:/tree/1.bin")
except MPI.Exception as error:
    open("'"$2/said-$1"'", "w").write(error.Get_error_string())'
END
    export root
    ranks -n 1 sh "$work/rank" old "$work" : -n 1 sh "$work/rank" new "$work" ||
        fail "a mixed job"
    [ -s "$work/said-old" ] || fail "the old rank has opened the file"
    grep "different releases of Capstan, $PREVIOUS_RELEASE and" "$work/said-new" ||
        fail "the new rank says: $(cat "$work/said-new")"
}

# crossed SERVERS CLIENTS
crossed() {
    servers "$1"
    clients "$2"
    [ "$1" = old ] || ! versions_differ || mixed_job_is_refused
    "$(tool "$2")" down --root "$root" && "$(tool "$2")" up --root "$root" --wait 100 ||
        fail "the $2 release does not serve the $1 one's cluster"
    as "$2" "$(tool "$2")" get /tree/5.bin - | cmp - "$work/tree/5.bin" &&
        as "$2" "$(tool "$2")" fsck || fail "what the $1 servers stored"
    gives 0 "" down --root "$root"
}

crossed new old

echo "--- the previous release uses wide and narrow directories of this one"
servers new
gives 0 "" mkdir --root "$root" --names 100000 /wide
gives 0 "width        10" stat --root "$root" /wide
gives 1 "is narrow" mkdir --root "$root" -p --names 100000 /
gives 0 "" mkdir --root "$root" --names-below 0 /narrow
gives 0 "" mkdir --root "$root" -p /narrow/new/er
gives 0 "width        8" stat --root "$root" /narrow/new/er
for directory in /wide /narrow/new/er; do
    gives 0 "" put --root "$root" "$work"/tree/* $directory
    as old "$(tool old)" get $directory/5.bin - | cmp - "$work/tree/5.bin" || fail $directory
done
gives 0 "" down --root "$root"

crossed old new
