#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/ingest, small: it tells its figures, and a small file takes one inode.
set -eu

said=$("$top_srcdir/benchmarks/ingest" --build "$top_builddir" --loads small,copies \
    --files 640 --mib 16 --turns 1)
echo "$said"
echo "$said" | grep -q '^small: inodes a file  *1\.[01]'
echo "$said" | grep -q '^2 copies: write, processor s/GiB  *[0-9]'
