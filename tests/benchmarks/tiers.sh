#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/tiers, short: an epoch fetches no byte twice, a later one only what does not fit,
# and a clone moves no data.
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
# Headers and padding, which a reader may skip, are 8 % of the shards at most.
assert all(row["dataset_per_space"] >= 5 and 0.92 * share <= row["fetched_per_epoch"] <= most
           for row, share, most in zip(found["epochs"], (1, 0.8, 0.8), (1, 0.82, 0.82))), found
assert all(row["data_per_file"] == (4096 if row["row"].endswith("sync") else 0)
           for row in found["files"]), found
END
