#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/overlap and benchmarks/stalled, short: they run, and their figures have their form.
set -eu

dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

bash "$top_srcdir/benchmarks/stalled" --clients 8 --build "$top_builddir" --json "$dir/stalled"
python3 -B "$top_srcdir/benchmarks/overlap" --mib 2 --turns 1 --build "$top_builddir" \
    --json "$dir/overlap" read-512 write-all
python3 - "$dir/stalled" "$dir/overlap" <<'END'
import json, os, sys
stalled, overlap = (json.load(open(path)) for path in sys.argv[1:])
assert stalled["continued"] == 8 and stalled["read_beside"]["median_us"] > 0, stalled
assert len(overlap["figures"]) == (16 if len(os.sched_getaffinity(0)) > 1 else 12), overlap
assert all(figure["at_once_s"] > 0 for figure in overlap["figures"]), overlap
END
