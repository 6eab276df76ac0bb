# SPDX-License-Identifier: BSD-3-Clause
# capstan.convert with the oldest Python, PyArrow and datasets that it accepts. The checks of
# convert_tables.py draw types that this PyArrow lacks.
export CONVERT_ENV=least_tables TOPICS=runs,texts,exports,layouts,objects CAPSTAN_TEST_SHORT=1
. "$top_srcdir/tests/python/convert/test_convert.sh"
