# SPDX-License-Identifier: BSD-3-Clause
# The test of this name in tests/python, with pip's builds and versions.
pip_name=torch
# shellcheck source=tests/python/test_frameworks.sh
. "$top_srcdir/tests/python/test_frameworks.sh"
