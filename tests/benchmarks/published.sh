#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# A tiny trial of each benchmark in benchmarks/results/commands that has no test of its own: every
# job has a figure. CAPSTAN_TEST_SHORT leaves out the slow ones, and the installed peers.
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -euo pipefail
top=$(cd "$top_srcdir" && pwd) build=$(cd "$top_builddir" && pwd)
while read -r _ program _; do
    grep -qE "^ *trial [0-9]+ ${program#*/}( |$)|/$program\"" "$top"/tests/{benchmarks/*,pip/*,cluster/test_links}.sh ||
        { echo "FAIL: $program has no trial"; exit 1; }
done <"$top/benchmarks/results/commands"
[ "$(id -u)" = 0 ] && unshare -nm true || { echo "no mount and network namespaces here"; exit 77; }
[ -c /dev/fuse ] || { echo "no /dev/fuse"; exit 77; }
json=$(mktemp)
trap 'rm -f "$json"' EXIT

# trial JOBS BENCHMARK ARG...
trial() {
    LIMIT=200 WORST=inf LOCAL=inf "$top/benchmarks/$2" --build "$build" --json "$json" --turns 1 --warm 0 \
        --up "--targets 1 --wait 200" "${@:3}"
    python3 - "$json" "$1" <<'END'
import json, sys
found = json.load(open(sys.argv[1]))
jobs = found.get("rates") or found.get("microseconds") or found["seconds"]
assert len(jobs) >= int(sys.argv[2]), jobs
assert all(row[system] > 0 for row in jobs.values() for system in found["systems"]), jobs
END
}

trial 20 kernels --ranks 2 --mib 1 capstan
trial 13 everyday --shrink 200 capstan
trial 8 io500 --files 8 "$build/benchmarks/names_load" capstan
"$top/benchmarks/targets" --build "$build" 4 | grep -E '^ +4( +[0-9.]+){7}$'
[ "${CAPSTAN_TEST_SHORT-}" != 1 ] || exit 0

trial 16 hdf5_jobs capstan
trial 40 calls capstan
"$top/benchmarks/job_start" --build "$build" 100 | grep -cE '^(import|out) +100( +[0-9.]+){3}$' | grep -x 2
if command -v glusterd && command -v rclone; then
    "$top/benchmarks/first_epoch" --build "$build" --seconds 3 0.1 shards place capstan | grep ' capstan '
else
    echo "left out: first_epoch, for GlusterFS and rclone are not installed"
fi
if command -v "${IOR:-ior}" && command -v "${MDTEST:-mdtest}"; then
    trial 8 ior_jobs --ranks 2 --patterns hard-lazy,collective,md-hard capstan
else
    echo "left out: ior_jobs, for ior and mdtest are not on PATH"
fi
trial 2 kernels --busy --ranks 2 --mib 1 --patterns slabs
WANT=0 "$top/benchmarks/cards" --build "$build" --turns 1 --mib 8 capstan-tcp | grep read-blocks
trial 3 random_reads --seconds 1 --mib 4 capstan # A kernel may forbid io_uring.
# shellcheck source=tests/lib/conda.sh
. "$top/tests/lib/conda.sh"
conda_env training_jobs || { echo "$conda_lacks"; exit 77; }
export PYTHON=$conda_prefix/bin/python
trial 9 training_jobs --shrink 16 capstan
"$top/benchmarks/weights" --build "$build" --hosts 2 --size 8 --turns 1 --torchrun "$PYTHON" \
    --ways capstan --json "$json"
grep seconds "$json"
