# SPDX-License-Identifier: BSD-3-Clause
# Datasets, weights and checkpoints beside PyTorch 2, Accelerate, Lightning and transformers,
# and the recipes for those. CHECKS="NAME..." runs single checks.
# shellcheck disable=SC2154
# shellcheck source=tests/python/torch2.sh
. "$top_srcdir/tests/python/torch2.sh"

example doc/pytorch.md "Hugging Face's Trainer" >trainer_lines.py
example doc/pytorch.md Lightning >lightning_lines.py
example doc/checkpoints.md Weights >weights_line.py
example doc/checkpoints.md "Resuming and rotating" >rotating_lines.py
example doc/pytorch.md "Choosing a dataset class" >iterable_lines.py
PATH=${capstan%/*}:$PATH
export CAPSTAN_JOIN_SECONDS=300 OMP_NUM_THREADS=1 HF_HUB_OFFLINE=1
# shellcheck disable=SC2086
quiet "frameworks" "$python" "$top_srcdir/tests/python/test_frameworks.py" ${CHECKS-}
grep '^ok' out
