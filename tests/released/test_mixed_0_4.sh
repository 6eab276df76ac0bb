# SPDX-License-Identifier: BSD-3-Clause
# Clients, servers and the way back (test_mixed.sh), with release 0.4.
OLD_RELEASE=0.4.0 exec sh "$top_srcdir/tests/released/test_mixed.sh"
