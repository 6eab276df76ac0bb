#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# AWS's files and variables mean to Capstan what they mean to botocore: SEEDS=3000, from FIRST on.
# The short form takes the system's botocore, the long one conda-forge's.
set -eu
. "$top_srcdir/tests/lib/conda.sh"
python=/usr/bin/python3 seeds=100
if [ -z "${CAPSTAN_TEST_SHORT-}" ] && conda_env botocore; then
    python=$conda_prefix/bin/python seeds=1000
fi
"$python" -c 'import botocore' || { echo "skipped: no botocore"; exit 77; }
exec "$python" "$top_srcdir/tests/transfer/aws_files.py" "$top_builddir/tests/transfer/s3_settings" \
    "${FIRST:-${CAPSTAN_SEED:-$$}}" "${SEEDS:-$seeds}"
