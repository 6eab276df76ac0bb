#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# benchmarks/lib/turns.sh gives all systems the terms that it prints.
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -euo pipefail
[ "$(id -u)" = 0 ] && unshare -nm true || { echo "no mount and network namespaces here"; exit 77; }
[ -c /dev/fuse ] || { echo "no /dev/fuse"; exit 77; }
top=$(cd "$top_srcdir" && pwd) build=$(cd "$top_builddir" && pwd)
tree=$top TURNS=2 WARM=0 UP="--targets 1 --wait 200"
# shellcheck source=benchmarks/lib/turns.sh
. "$top/benchmarks/lib/turns.sh"

list_computing() { ps -o pid= -p "$BUSY_PIDS"; }

measure() {
    echo -n "$system " >>"$work/order"
    echo "job $((turn + 1)) quick"
    echo "job 9 slow"
    echo "job:packets 70 quick"
    echo "job:packets 10 slow"
    [ "$turn" = 1 ] || echo "fails 5"
    echo "fails:packets 1"
    [ "$system$turn" = capstan1 ] || return 0
    ps -Lo ni= -p "$(pids_on h1 h2)" | sort -n | awk 'NR == 1 { print $1 }' >"$work/nice"
    beside_computing list_computing >"$work/computing"
    ranks 200 2 -- sh -c 'touch "$0/$(hostname)" && grep CapEff /proc/self/status' "$mnt" >"$work/rights"
    on h3 stat -c %U "$mnt/h3" "$mnt/h4" | xargs >"$work/owners"
}

take_turns capstan local
MEAN=1 report trial | tee "$work/said"
set -x
[ "$(cat "$work/order")" = "capstan local local capstan capstan local " ]
for count in 3 4; do # Each system follows each other one equally often.
    for turn in $(seq $((2 * count))); do order_of "$turn" $count | awk 'NR > 1 { print last, $1 } { last = $1 }'; done |
        sort | uniq -c | awk -v n=$count '$1 != 2 { exit 1 } END { if (NR != n * (n - 1)) exit 1 }'
done
[ "$(wc -l <"$work/computing")" = "$(env -u OMP_NUM_THREADS nproc)" ]
while read -r pid; do [ ! -e "/proc/$pid" ]; done <"$work/computing"
[ "$(cat "$work/nice")" = "$(nice)" ]
grep -Eq '^job( +2.50 \(2.00-3.00\)){2} +1.00$' "$work/said"
grep -Eq '^job +70.0 ' "$work/said"
grep -Eq '^fails +5.00, 1 of 2 turns' "$work/said"
grep -q '1 untimed turn and 2 timed ones' "$work/said"
if grep -q 'An ordinary user runs' "$work/said"; then
    [ "$(cat "$work/owners")" = "user user" ]
    [ "$(grep -c '0000000000000000$' "$work/rights")" = 2 ]
else
    grep 'ROOT runs the programs, since other users cannot reach /' "$work/said"
fi
