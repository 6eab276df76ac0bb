# SPDX-License-Identifier: BSD-3-Clause
# The upgrade without a stop (test_upgrade.sh), straight from release 0.4.
OLD_RELEASE=0.4.0 exec sh "$top_srcdir/tests/released/test_upgrade.sh"
