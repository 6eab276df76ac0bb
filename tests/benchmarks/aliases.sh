#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The benchmarks of benchmarks/lib/aliases.py take their options, and write figures.
set -eu
[ "$(id -u)" = 0 ] && unshare -nm true || { echo "no mount and network namespaces here"; exit 77; }
[ -c /dev/fuse ] || { echo "no /dev/fuse"; exit 77; }
# shellcheck source=tests/lib/common.sh
. "$top_srcdir/tests/lib/common.sh"
need_isolation
json=$(mktemp)
trap 'rm -f "$json"' EXIT

# gives WORD NAME OPTION...
gives() {
    word=$1 name=$2
    shift 2
    WARM=0 LIMIT=200 "$top_srcdir/benchmarks/$name" --quick --build "$top_builddir" --json "$json" "$@"
    grep -q "$word" "$json" || { echo "FAIL: $name has no $word"; exit 1; }
}

gives library@ collective --ranks 2 --mib 1 --repetitions 1 --iterations 3 --library
gives hard-remove names --faces cached,preload --files 8 --ranks 1,2 --lazy --pause 0.01
gives reads_s limits --provider capstan-tcp --seconds 0.02
gives 'sample_rate\|mlperf' training --workload cosmoflow --ranks 2
if command -v ior && command -v mdtest; then
    gives hard-files ior --ranks 2 --repeat 1
    gives hard-removal mdtest --faces mount --files 8 --ranks 2
fi
