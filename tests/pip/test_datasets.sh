# SPDX-License-Identifier: BSD-3-Clause
# Datasets of webdataset, mosaicml-streaming and megatron-core: own_readers.py.
# shellcheck disable=SC2154
pip_name=datasets
# shellcheck source=tests/python/torch2.sh
. "$top_srcdir/tests/python/torch2.sh"

export PATH="${capstan%/*}:$PATH" TMPDIR="$work" HF_HUB_OFFLINE=1 AWS_EC2_METADATA_DISABLED=true
mkdir written && cd written || exit 99
"$python" "$top_srcdir/tests/pip/own_readers.py" || fail "own_readers.py"
