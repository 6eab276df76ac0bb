# SPDX-License-Identifier: BSD-3-Clause
# The recipe for DLIO in doc/pytorch.md. CAPSTAN_TEST_DLIO names DLIO's sources, and
# CAPSTAN_TEST_CONDA an environment that also has Hydra, h5py, pandas and TensorFlow.
# shellcheck disable=SC2154
[ -n "${CAPSTAN_TEST_DLIO-}" ] || { echo "skipped: CAPSTAN_TEST_DLIO names no DLIO"; exit 77; }
# shellcheck source=tests/loader/torch2.sh
. "$top_srcdir/tests/loader/torch2.sh"

mkdir mnt
[ -w /dev/fuse ] || skip "no /dev/fuse"
"$capstan" mount mnt || fail "mount"
trap '"$capstan" umount "$work/mnt"; end' EXIT
example doc/pytorch.md DLIO 1 >capstan_dlio.py
example doc/pytorch.md DLIO 2 >lines.sh
export PYTHONPATH="$work:$PYTHONPATH:$CAPSTAN_TEST_DLIO" OMP_NUM_THREADS=1
export PATH="$conda_prefix/bin:${capstan%/*}:$PATH"
export PRTE_MCA_rmaps_default_mapping_policy=:oversubscribe
export workload="workload=unet3d_a100 ++workload.dataset.num_files_train=28
    ++workload.dataset.record_length=1048576 ++workload.dataset.record_length_stdev=0
    ++workload.workflow.checkpoint=False ++workload.train.epochs=2
    ++workload.train.computation_time=0.01 ++workload.output.folder=results"
quiet "DLIO" sh -e lines.sh
[ "$(grep -c 'Ending epoch . - 2 steps completed' results/dlio.log)" = 2 ] ||
    fail "not two epochs of two steps: $(cat out)"
[ "$(counter bytes_sent)" -ge $((2 * 28 << 20)) ] || fail "the samples were not read"
