#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/sample_rate, short: every way runs, and the figures have their form.
set -eu

dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

python3 -B "$top_srcdir/benchmarks/sample_rate" --quick --mib 8 --targets 2 \
    --build "$top_builddir" --json "$dir/figures" 3000x8
python3 - "$dir/figures" <<'END'
import json, sys
found = json.load(open(sys.argv[1]))["figures"]
assert [figure["way"] for figure in found] == ["floor", "c", "python", "alone", "mpi"], found
assert all(figure["samples_per_s"] > 0 for figure in found), found
END
