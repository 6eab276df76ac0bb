# SPDX-License-Identifier: BSD-3-Clause
# distilgpt2's published weights under Transformers, Lightning, FSDP2 and DeepSpeed, by the
# manual's lines. CHECKS="NAME..." runs single checks of gpt2.py.
# shellcheck disable=SC2154
# shellcheck source=tests/lib/pip.sh
. "$top_srcdir/tests/lib/pip.sh"
[ -w /dev/fuse ] || { echo "skipped: no /dev/fuse"; exit 77; }
pip_model distilbert/distilgpt2 || { echo "FAIL: $pip_lacks"; exit 1; }
pip_name=torch
# shellcheck source=tests/python/torch2.sh
. "$top_srcdir/tests/python/torch2.sh"

"$capstan" rm /model && "$capstan" put -r "$pip_model" /model || fail "put"
ln -s "$pip_model" published
cp "$top_srcdir/COPYING" prose
mkdir mnt
"$capstan" mount mnt || fail "mount"
trap '"$capstan" umount "$work/mnt"; end' EXIT
example doc/pytorch.md "Hugging Face's Trainer" >trainer_lines.py
example doc/checkpoints.md Weights >weights_line.py
export PATH="${capstan%/*}:$PATH" PYTHONPATH="$PYTHONPATH:$top_srcdir/tests/python"
export CAPSTAN_JOIN_SECONDS=300 OMP_NUM_THREADS=1 HF_HUB_OFFLINE=1 TOKENIZERS_PARALLELISM=false
export CUDA_VISIBLE_DEVICES='' DS_ACCELERATOR=cpu ACCELERATE_TORCH_DEVICE=cpu
# Ranks print tracebacks when one of them is killed, so only the status counts.
# shellcheck disable=SC2086
"$python" "$top_srcdir/tests/pip/gpt2.py" ${CHECKS-} </dev/null || fail "distilgpt2"
