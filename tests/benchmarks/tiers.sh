#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/tiers, short: an epoch fetches no byte twice, and a clone moves no data.
set -eu

dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

python3 -B "$top_srcdir/benchmarks/tiers" --quick --tenfold --build "$top_builddir" \
    --json "$dir/figures"
python3 - "$dir/figures" <<'END'
import json, sys
found = json.load(open(sys.argv[1]))["figures"]
assert [len(found[part]) for part in found] == [4, 3, 2, 8], found
assert all(row["dataset_per_space"] >= 5 and 0.8 <= row["fetched_per_epoch"] <= 1
           for row in found["epochs"]), found
assert all(row["data_per_file"] == (4096 if row["row"].endswith("sync") else 0)
           for row in found["files"]), found
END
