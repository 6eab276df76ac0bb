#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/trees, short and beside the same build: each row has a figure of both.
set -eu

dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

python3 -B "$top_srcdir/benchmarks/trees" --quick --build "$top_builddir" \
    --beside "$top_builddir" --json "$dir/figures"
python3 - "$dir/figures" <<'END'
import json, sys
found = json.load(open(sys.argv[1]))
assert len(found["this"]) == len(found["beside"]) == 2 * (5 + 22), found
END
