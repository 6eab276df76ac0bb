# SPDX-License-Identifier: BSD-3-Clause
# Weights and checkpoints with PyTorch 2 from conda-forge, whose MPI is not Capstan's:
# three ranks of torchrun load and save, and two of mpirun load what they saved.
# shellcheck disable=SC2154
# shellcheck source=tests/lib/common.sh
. "$top_srcdir/tests/lib/common.sh"
# shellcheck source=tests/lib/conda.sh
. "$top_srcdir/tests/lib/conda.sh"
torch_env
need_isolation
export GLOO_SOCKET_IFNAME=lo
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"

export CAPSTAN_TEST_PYTHON=$conda_prefix/bin/python
find_python torch transformers || fail "$python_lacks"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
test=$top_srcdir/tests/python/test_torchrun.py
cluster_up --servers 2 --targets 2 --stripe-size 65536
tar -C "$work" -xJf "$top_srcdir/tests/released/checkpoints.tar.xz" || fail "tar"
"$capstan" put -r "$work/released" /released || fail "put"
example doc/checkpoints.md Weights >"$work/line.py"
# Ranks of a busy machine may be far apart.
export CAPSTAN_JOIN_SECONDS=300 OMP_NUM_THREADS=1 HF_HUB_OFFLINE=1

timeout 500 "$python" -m torch.distributed.run --nproc-per-node 3 --master-addr 127.0.0.1 \
    "$test" save "$work" "$capstan" </dev/null || fail "torchrun"
[ -n "${pip_name-}" ] || export MPIRUN="$conda_prefix/bin/mpirun"
unset OMPI_MCA_mca_base_component_path
mpi 2 "$python" "$test" load "$work" "$capstan" || fail "mpirun"
[ ! -e "$work/capstan:" ] || fail "a local directory has the name capstan:"
