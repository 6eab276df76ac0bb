#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The loads of trees of benchmarks/ingest, short and beside the same build: each row has a figure of both.
set -eu

dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

"$top_srcdir/benchmarks/ingest" --loads many,kinds --turns 1 --files 200 --mib 2 --rest 0 \
    --dir "$dir" --build "$top_builddir" --beside "$top_builddir" --json "$dir/figures"
python3 - "$dir/figures" <<'END'
import json, sys
found = json.load(open(sys.argv[1]))
assert len(found["this"]) == len(found["beside"]) == 2 * (5 + 22), found
END
