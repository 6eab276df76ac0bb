# SPDX-License-Identifier: BSD-3-Clause
# Two ranks read small pieces beside a writer on another host, and none is stale. OMPIO on a local
# file shows that the program's own model is right.
# shellcheck shell=sh disable=SC2154,SC2086 # the libraries set these
. "$top_srcdir/tests/cluster/hosts.sh"

seed=${CAPSTAN_SEED:-$$} rounds=90
[ -z "${CAPSTAN_TEST_SHORT-}" ] || rounds=18
echo "CAPSTAN_SEED=$seed"
"$MPICC" -O2 "$top_srcdir/tests/mpiio/test_fresh_reads.c" -o "$work/program" || exit 1
mpi 3 --mca btl self,vader --mca io ompio "$work/program" "$work/local" "$seed" 6 ||
    fail "on a local file"

hosts_up 3
on h1 0 "" "$capstan" up --root "$root" --agent "$hosts agent" --hosts h3 --targets 2
on h1 0 "" "$capstan" env --root "$root"
eval "$(grep '^export' "$work/said")"
on h1 0 " reads" $mpirun_on h1:1,h2:2 -n 3 "$work/program" capstan:/ "$seed" $rounds
reads=$(sed -n 's/ reads$//p' "$work/said")

# Unless blocks have answered reads, nothing was tested.
on h1 0 "" "$capstan" status --json
total() { awk -v name="\"$1\":" '$1 == name { sum += $2 } END { print sum }' "$work/said"; }
echo "$reads reads, $(total reads) requests, $(total leases) leases, $(total leases_awaited) awaited"
[ "$(total leases)" -gt 0 ] && [ "$(total reads)" -lt "$reads" ] || fail "no read came from a block"
on h1 0 "" "$capstan" down --root "$root" --purge
