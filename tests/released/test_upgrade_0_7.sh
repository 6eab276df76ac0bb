# SPDX-License-Identifier: BSD-3-Clause
# The upgrade without a stop (test_upgrade.sh), from release 0.7, which has the same level.
OLD_RELEASE=0.7.0 exec sh "$top_srcdir/tests/released/test_upgrade.sh"
