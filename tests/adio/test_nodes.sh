#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Aggregation within nodes beside OMPIO (test_nodes.c), over servers and local files, also
# without shared memory; and ranks that leave a file to their leader until they need it.
. "${top_srcdir:?}/tests/cluster/lib.sh"

seed=${CAPSTAN_SEED:-$$}
rounds=${TEST_COLL_ROUNDS:-$((${CAPSTAN_TEST_SHORT:-0} ? 10 : 60))}
echo "CAPSTAN_SEED=$seed"
cluster_up --servers 2 --targets 1 --stripe-size 65536
program=${top_builddir:?}/tests/adio/test_nodes

# model RANKS EACH ARG...
model() {
    n=$1
    export CAPSTAN_NODE_RANKS="$2"
    shift 2
    mpi "$n" --mca io ompio "$@" || fail "$n ranks, $CAPSTAN_NODE_RANKS a node: $*"
}

model 7 3 "$program" "$seed" "$rounds" capstan:/model "$work/oracle"
model 4 4 "$program" "$seed" "$rounds" capstan:/model "$work/oracle"
model 4 2 "$program" "$seed" "$rounds" "$work/model" "$work/oracle"
model 2 1 "$program" "$seed" "$rounds" capstan:/model "$work/oracle"
# The ring is larger than this limit.
model 4 2 prlimit --fsize=9000000 "$program" "$seed" 3 capstan:/model "$work/oracle"
# Only the second node has that limit, and says so once.
# shellcheck disable=SC2016
model 4 2 sh -c '[ $OMPI_COMM_WORLD_RANK -lt 2 ] || ulimit -f 16000; exec "$@" 2>>"$0"' \
    "$work/said" "$program" 1 4 capstan:/model "$work/oracle"
[ "$(grep -c 'cannot share memory' "$work/said")" = 1 ] || fail "warnings: $(cat "$work/said")"
for fault in holes passes; do
    echo "a planted fault, whose complaints are expected: $fault"
    model 4 2 "$program" 1 200 "$work/model" "$work/oracle" $fault
done

cat >"$work/late.py" <<'END'
"""Ranks that have left a file to their leader read it once its name is another file's."""
import os, subprocess, sys
from mpi4py import MPI
world = MPI.COMM_WORLD
file = MPI.File.Open(world, "capstan:/late", MPI.MODE_CREATE | MPI.MODE_RDWR)
file.Write_at_all(world.rank, bytes([65 + world.rank]))
if len(sys.argv) > 1:
    if world.rank == 0:
        subprocess.run([sys.argv[1], "mv", "/late", "/moved"], check=True)
        subprocess.run([sys.argv[1], "put", __file__, "/late"], check=True)
    world.Barrier()
    os.environ["CAPSTAN_CLUSTER"] = "/nowhere"
    data = bytearray(world.size)
    file.Iread_at(0, data).Wait()
    assert data == bytes(range(65, 65 + world.size)), data
file.Close()
END
# A node has at most eight leaders, however many cores it has.
export CAPSTAN_NODE_RANKS=12
first=$(counter sessions_tcp) before=$(counter sessions_tcp)
mpi 12 /usr/bin/python3 "$work/late.py" || fail "a collective write"
sessions=$(($(counter sessions_tcp) - before - (before - first)))
[ $sessions -lt 12 ] || fail "12 ranks have opened $sessions sessions"
mpi 12 /usr/bin/python3 "$work/late.py" "$capstan" || fail "a late first read"
