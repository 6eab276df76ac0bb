# SPDX-License-Identifier: BSD-3-Clause
# The lines of doc/mlperf.md, with PyTorch's workload UNet3D and TensorFlow's ResNet-50.
# CAPSTAN_TEST_DLIO may name the sources of another DLIO, so sizes have the keys of both.
# shellcheck disable=SC2154
pip_name=dlio
# shellcheck source=tests/python/torch2.sh
. "$top_srcdir/tests/python/torch2.sh"

mkdir mnt
[ -w /dev/fuse ] || skip "no /dev/fuse"
"$capstan" mount mnt || fail "mount"
trap '"$capstan" umount "$work/mnt"; end' EXIT
export PYTHONPATH="$PYTHONPATH${CAPSTAN_TEST_DLIO:+:$CAPSTAN_TEST_DLIO}" OMP_NUM_THREADS=1
export PATH="$pip_prefix/bin:${capstan%/*}:$PATH" NO_GCE_CHECK=true AWS_EC2_METADATA_DISABLED=true
export OMPI_MCA_rmaps_base_oversubscribe=1 PRTE_MCA_rmaps_default_mapping_policy=:oversubscribe

# two_epochs WORKLOAD FORMAT SETTING...: of 28 samples of 1 MiB
two_epochs() {
    name=$1 format=$2 before=$(counter bytes_sent)
    shift 2
    rm -rf mnt/data unmodified results
    {
        example doc/mlperf.md Unmodified
        echo 'mv results unmodified; rm -rf mnt/saved'
        example doc/mlperf.md "With Capstan's plug-ins" | sed "s/--format raw/--format $format/"
    } >lines.sh
    quiet "$name" env workload="workload=$name $(printf ' ++workload.%s' "$@" \
        dataset.record_length=1048576 dataset.record_length_stdev=0 \
        dataset.record_length_bytes=1048576 dataset.record_length_bytes_stdev=0 \
        reader.batch_size=7 reader.read_threads=1 train.epochs=2 train.computation_time=0.01 \
        output.folder=results)" sh -e lines.sh
    for log in unmodified/dlio.log results/dlio.log; do
        [ "$(grep -c 'Ending epoch . - 2 steps completed' $log)" = 2 ] ||
            fail "not two epochs of two steps: $(cat out)"
    done
    # The index and the mount, which caches, read the files once, and the plug-in twice.
    echo "$name: the servers sent $((($(counter bytes_sent) - before) >> 20)) MiB"
    [ "$(counter bytes_sent)" -ge $((before + (4 * 28 << 20))) ] || fail "the samples were not read"
}

two_epochs unet3d_a100 raw dataset.num_files_train=28 checkpoint.checkpoint_after_epoch=2 \
    checkpoint.model_size=1000 model.model_size_bytes=1000
quiet "the checkpoint" "$python" -c 'import capstan, sys
assert capstan.load_checkpoint(sys.argv[1])[0]["a"].shape == (1000,)' "$(find mnt/saved -name 'model*-0.pt')"
two_epochs resnet50_a100 tfrecord dataset.num_files_train=4 dataset.num_samples_per_file=7
