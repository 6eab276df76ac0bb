# SPDX-License-Identifier: BSD-3-Clause
# The manual's pictures are what benchmarks/picture draws of benchmarks/results.
set -eu
cd "$top_srcdir"

benchmarks/picture benchmarks/results/links-*.json | cmp - doc/links.svg
benchmarks/picture benchmarks/results/everyday.json | cmp - doc/everyday.svg

if said=$(benchmarks/picture README 2>&1); then
    echo "FAIL: a file that is not JSON was drawn"
    exit 1
fi
echo "$said" | grep '^picture: README: '
