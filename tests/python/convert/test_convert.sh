# SPDX-License-Identifier: BSD-3-Clause
# python3 -m capstan.convert, with PyArrow, pandas and datasets from conda-forge.
# CHECKS="NAME..." runs single checks, and CAPSTAN_SEED repeats a run. PARQUET_TESTING names a
# checkout of apache/parquet-testing, whose files are then converted too.
# TOPICS=layouts,exports runs only those. --full adds Delta Lake, Iceberg, DuckDB, and the
# oldest libraries that are accepted.
# shellcheck disable=SC2154
# shellcheck source=tests/lib/conda.sh
. "$top_srcdir/tests/lib/conda.sh"
conda_env "${CONVERT_ENV:-tables}" || { echo "skipped: $conda_lacks"; exit 77; }
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"

export CAPSTAN_LOADER_LIBRARY="$top_builddir/src/loader/.libs/libcapstan_loader.so.0"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
export PYTHONPATH="$top_srcdir/src/python" PYTHONDONTWRITEBYTECODE=1
export HF_HUB_OFFLINE=1 HF_HOME="$work/hf" OMP_NUM_THREADS=1
PATH=${capstan%/*}:$conda_prefix/bin:$PATH
cluster_up --servers 1 --targets 2
cd "$work" || exit 99
example doc/datasets.md Converting >manual_lines.sh || exit 1
example doc/datasets.md "Converting in Python" >manual_lines.py || exit 1
# shellcheck disable=SC2086
python3 "$top_srcdir/tests/python/convert/test_convert.py" \
    "${TOPICS:-runs,texts,exports,tables,layouts,objects}" ${CHECKS-} || fail "convert"
