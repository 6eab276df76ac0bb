# SPDX-License-Identifier: BSD-3-Clause
# The Python module on local files, and on a cluster. fsspec's abstract tests run too, where
# CAPSTAN_TEST_PYTHON has them and pytest.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

find_python sys || skip "$python_lacks (Debian: python3-mpi4py python3-numpy)"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"

cluster_up --servers 2 --targets 2 --stripe-size 65536
make_tree
"$capstan" pack --shards 3 "$work/tree" capstan:/tar || fail "pack"
"$capstan" pack --shards 3 "$work/tree" "$work/tar" || fail "pack"
test=$top_srcdir/tests/loader/test_python.py
for n in 1 4; do
    mpi "$n" "$python" "$test" capstan:/tar "$work/tree" "capstan:/p$n-" ||
        fail "$n ranks, cluster"
done
formats=$top_srcdir/tests/dataset/test_formats.py
mkdir "$work/formats"
"$python" "$formats" make "$work/formats" "$capstan" &&
    "$capstan" put -r "$work/formats" capstan:/formats || fail "put formats"
mpi 3 "$python" "$formats" check "$work/formats" capstan:/formats ||
    fail "formats on a cluster"

# Processes that cannot work as they were started: refused CODE TEXT VARIABLE...
check=$top_builddir/tests/loader/check_load
refused() {
    code=$1 text=$2
    shift 2
    env "$@" "$python" -c 'import capstan; capstan.Dataset("capstan:/tar", batch=2)' \
        >"$work/out" 2>&1 && fail "opened, with $*"
    grep -q "$text" "$work/out" || fail "Python, $*: $(cat "$work/out")"
    env "$@" "$check" capstan:/tar batch=2 fails="$code" >"$work/out" 2>&1 &&
        grep -q "$text" "$work/out" || fail "C, $*: $(cat "$work/out")"
}
env -u OMPI_MCA_mca_base_component_path "$check" capstan:/tar batch=2 fails=-95 \
    >"$work/out" 2>&1 && grep -q 'capstan env' "$work/out" || fail "C: $(cat "$work/out")"
# Python reads by libcapstan where MPI lacks the component.
mpi 2 env -u OMPI_MCA_mca_base_component_path "$python" -c '
import capstan
from mpi4py import MPI
own = [sample.number for batch in capstan.Dataset("capstan:/tar", batch=30) for sample in batch]
assert not capstan._mpi.has_capstan() and len(set(MPI.COMM_WORLD.allreduce(own))) == 151' ||
    fail "without the component"
"$python" "$top_srcdir/tests/python/test_ranks.py" || fail "ranks by variables"
refused -2 'no cluster file' -u CAPSTAN_CLUSTER -u OMPI_MCA_io_capstan_cluster HOME=/
refused -22 'mpirun -n 2' WORLD_SIZE=2
refused -22 'mpirun -n 16' SLURM_STEP_NUM_TASKS=16
refused -22 'mpirun -n 4' SLURM_NTASKS=4 SLURM_PROCID=3
SLURM_NTASKS=4 SLURM_PROCID=0 "$check" capstan:/tar batch=2 epochs=1 >"$work/out" ||
    fail "a batch script is no rank"
! WORLD_SIZE=2 RANK=1 "$check" capstan:/tar batch=2 2>"$work/out" ||
    fail "C shares nothing with torchrun's ranks"
for rank in 0 1; do # as torchrun starts them
    WORLD_SIZE=2 RANK=$rank "$python" -c '
import capstan
for batch in capstan.Dataset("capstan:/tar", batch=30):
    print(batch.step, *(sample.number for sample in batch))' || fail "rank $rank, alone"
done | sort -n | cut -d " " -f 2- >"$work/alone"
[ "$(tr " " "\n" <"$work/alone" | sort -u | grep -c .)" -eq 151 ] ||
    fail "ranks alone: $(cat "$work/alone")"
WORLD_SIZE=2 mpi 1 "$check" capstan:/tar batch=2 epochs=1 || fail "mpirun counts more"
WORLD_SIZE=2 "$python" -c '
import capstan
from mpi4py import MPI
capstan.Dataset("capstan:/tar", batch=2, comm=MPI.COMM_SELF)
capstan.Dataset("capstan:/tar", batch=2, comm=MPI.COMM_SELF.Dup())' ||
    fail "alone, and meant so"

# pandas and others, by the entry point in src/python.
find_python fsspec &&
    { "$python" "$top_srcdir/tests/python/test_fsspec.py" capstan:///fsspec &&
        "$python" "$top_srcdir/tests/python/test_fsspec_costs.py" capstan:///costs ||
        fail "fsspec"; } || echo "left out: fsspec: $python_lacks"
find_python fsspec pytest && "$python" -c 'import fsspec.tests.abstract' 2>/dev/null &&
    { "$python" -m pytest -q -p no:cacheprovider --basetemp "$work/pytest" \
        "$top_srcdir/tests/python/test_fsspec_suite.py" || fail "fsspec's own tests"; } ||
    echo "left out: fsspec's own tests, which need pytest, and a newer fsspec than Debian 12's"
find_python sys

# Weights: each byte leaves the servers once, for however many ranks.
weights=$top_srcdir/tests/python/test_weights.py
"$python" "$weights" make "$work/weights" || fail "no weights"
"$capstan" put -r "$work/weights" /weights || fail "put"
mpi 3 "$python" "$weights" check capstan:/weights || fail "weights, cluster"
before=$(counter bytes_sent)
mpi 2 "$python" -c 'import capstan; capstan.load_safetensors("capstan:/weights/large")' ||
    fail "a model in several files"
read=$(($(counter bytes_sent) - before))
[ $read -lt $((7 * 200000 + 10000)) ] || fail "$read bytes were read of 1400000"
export OMPI_MCA_io_capstan_posix_prefix="$work/"
mpi 2 "$python" "$weights" check "$work/weights" || fail "weights, local"
mpi 7 "$python" "$test" "$work/tar" "$work/tree" "$work/p7-" ||
    fail "7 ranks, local"
