# SPDX-License-Identifier: BSD-3-Clause
# A tiny trial of benchmarks/loaders, which checks the samples of each epoch and resume.
# shellcheck disable=SC2154
[ "$(id -u)" = 0 ] && unshare -nm true || { echo "no mount and network namespaces here"; exit 77; }
[ -c /dev/fuse ] || { echo "no /dev/fuse"; exit 77; }
# shellcheck source=tests/lib/pip.sh
. "$top_srcdir/tests/lib/pip.sh"
pip_env datasets || { echo "FAIL: $pip_lacks"; exit 1; }
json=$(mktemp)
trap 'rm -f "$json"' EXIT

PYTHON=$pip_prefix/bin/python "$top_srcdir/benchmarks/loaders" --build "$top_builddir" --json "$json" \
    --turns 1 --warm 0 --shrink 16 --up "--targets 1 --wait 200"
[ $? -le 1 ] && python3 -c 'import json, sys
rates = json.load(sys.stdin)["rates"]
assert sum(rate > 0 for row in rates.values() for rate in row.values()) == 3 * 4, rates' <"$json"
