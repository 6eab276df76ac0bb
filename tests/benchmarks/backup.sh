#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/backup, short: each row has its figures.
set -eu

said=$(python3 -B "$top_srcdir/benchmarks/backup" --build "$top_builddir" --files 50 --mib 2 \
    --turns 1)
echo "$said"
[ "$(echo "$said" | grep -cE '(first|unchanged).* [0-9]+\.[0-9]')" = 6 ]
