#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/many_shards, short: all samples come, and the figures have their form.
set -eu

dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

python3 -B "$top_srcdir/benchmarks/many_shards" --quick --ranks 2 \
    --build "$top_builddir" --json "$dir/figures"
python3 - "$dir/figures" <<'END'
import json, sys
found = json.load(open(sys.argv[1]))
assert [figure["samples"] for figure in found["figures"]] == [1024, 1024], found
assert [row["shards"] for row in found["rows"]] == [2, 100], found
assert all(1 <= row["requests_per_step"] <= 8 for row in found["rows"]), found
END
