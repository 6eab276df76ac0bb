# SPDX-License-Identifier: BSD-3-Clause
# Four hosts serve, and save the same model. No link carries more than 0.3 of its bytes,
# with MPI and without.
# shellcheck disable=SC2154 # the libraries set them
. "$top_srcdir/tests/cluster/hosts.sh"
. "$top_srcdir/tests/loader/lib.sh"

find_python torch || skip "$python_lacks"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
python=$(command -v "$python")
test=$top_srcdir/tests/python/replicas.py
hosts_up 4
on h1 0 "" "$capstan" up --root "$root" --hosts h1,h2,h3,h4 --agent "$hosts agent" \
    --targets 1 --stripe-size 64k --wait 100
on h1 0 "" "$capstan" env --root "$root"
eval "$(cat "$work/said")"

on h1 0 "mpi, rank 3" $mpirun_on h1,h2,h3,h4 --bind-to none --mca mpi_yield_when_idle 1 \
    -x PYTHONPATH -x CAPSTAN_LOADER_LIBRARY "$python" -B -m mpi4py "$test" links mpi
cat "$work/said"

MASTER_ADDR=$("$hosts" list | awk '$2 == "h1" { print $1 }')
export MASTER_ADDR MASTER_PORT=9000 WORLD_SIZE=4 GLOO_SOCKET_IFNAME=eth0 CAPSTAN_JOIN_SECONDS=300
pids=
for rank in 0 1 2 3; do
    RANK=$rank timeout 300 "$hosts" run h$((rank + 1)) "$python" "$test" links gloo &
    pids="$pids $!"
done
for pid in $pids; do
    wait "$pid" || fail "without MPI"
done
