#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/crowd, short: all sessions read, also while a server's host crashes.
set -eu

dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

command -v etcd >/dev/null || { echo "etcd is not installed"; exit 77; }
python3 -B "$top_srcdir/benchmarks/crowd" --quick --build "$top_builddir" --json "$dir/figures"
python3 - "$dir/figures" <<'END'
import json, sys
found = json.load(open(sys.argv[1]))
assert found["sessions"] == 1000 and found["slowest_share"] > 0, found
assert found["reads_per_s_after"] > 0, found
END
