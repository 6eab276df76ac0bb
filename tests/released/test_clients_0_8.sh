# SPDX-License-Identifier: BSD-3-Clause
# Clients of release 0.8 on this tree's servers, and the other way round.
OLD_RELEASE=0.8.0 exec sh "$top_srcdir/tests/released/test_clients_0_7.sh"
