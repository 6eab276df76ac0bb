# SPDX-License-Identifier: BSD-3-Clause
# Protocol 15 is frozen: every line that wire_bytes.c printed when it was built
# against a release (protocol-15.txt) is still printed. A line goes only with a message that the
# previous release does not send.
set -e
[ -s "$top_srcdir/tests/proto/protocol-15.txt" ] || {
    echo "skipped: tests/proto/protocol-15.txt is missing"
    exit 77
}
now=$("$top_builddir/tests/proto/wire_bytes")
if printf '%s\n' "$now" | grep -vxF -f - "$top_srcdir/tests/proto/protocol-15.txt"; then
    echo "FAIL: these have changed. Add a message instead."
    exit 1
fi
echo "$(wc -l <"$top_srcdir/tests/proto/protocol-15.txt") lines are as they were released"
