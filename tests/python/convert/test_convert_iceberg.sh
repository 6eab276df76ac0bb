# SPDX-License-Identifier: BSD-3-Clause
# capstan.convert with Iceberg from conda-forge.
export CONVERT_ENV=iceberg TOPICS=lakes CHECKS=test_iceberg
. "$top_srcdir/tests/python/convert/test_convert.sh"
