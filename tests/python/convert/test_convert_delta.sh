# SPDX-License-Identifier: BSD-3-Clause
# capstan.convert with Delta Lake and DuckDB from conda-forge.
export CONVERT_ENV=delta TOPICS=lakes CHECKS="test_delta_lake test_duckdb"
. "$top_srcdir/tests/python/convert/test_convert.sh"
