# SPDX-License-Identifier: BSD-3-Clause
# The lines of doc/mlperf.md. CAPSTAN_TEST_DLIO names DLIO's sources, and
# CAPSTAN_TEST_CONDA an environment that also has Hydra, h5py, pandas and TensorFlow.
# shellcheck disable=SC2154
[ -n "${CAPSTAN_TEST_DLIO-}" ] || { echo "skipped: CAPSTAN_TEST_DLIO names no DLIO"; exit 77; }
# shellcheck source=tests/python/torch2.sh
. "$top_srcdir/tests/python/torch2.sh"

mkdir mnt
[ -w /dev/fuse ] || skip "no /dev/fuse"
"$capstan" mount mnt || fail "mount"
trap '"$capstan" umount "$work/mnt"; end' EXIT
{
    example doc/mlperf.md Unmodified
    echo 'mv results unmodified; rm -r mnt/saved'
    example doc/mlperf.md "With Capstan's plug-ins"
} >lines.sh
export PYTHONPATH="$PYTHONPATH:$CAPSTAN_TEST_DLIO" OMP_NUM_THREADS=1
export PATH="$conda_prefix/bin:${capstan%/*}:$PATH"
export PRTE_MCA_rmaps_default_mapping_policy=:oversubscribe
export workload="workload=unet3d_a100 ++workload.dataset.num_files_train=28
    ++workload.dataset.record_length_bytes=1048576 ++workload.dataset.record_length_bytes_stdev=0
    ++workload.model.model_size_bytes=1000 ++workload.checkpoint.checkpoint_after_epoch=2
    ++workload.reader.read_threads=1 ++workload.train.epochs=2
    ++workload.train.computation_time=0.01 ++workload.output.folder=results"
quiet "DLIO" sh -e lines.sh
for log in unmodified/dlio.log results/dlio.log; do
    [ "$(grep -c 'Ending epoch . - 2 steps completed' $log)" = 2 ] ||
        fail "not two epochs of two steps: $(cat out)"
done
# The index reads the files once, and each run twice.
[ "$(counter bytes_sent)" -ge $((5 * 28 << 20)) ] || fail "the samples were not read"
quiet "the checkpoint" "$python" -c 'import capstan, sys
assert capstan.load_checkpoint(sys.argv[1])[0]["a"].shape == (1000,)' mnt/saved/*/model_states-0.pt
