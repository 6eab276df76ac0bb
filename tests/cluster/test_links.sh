#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Collectives of ranks on several hosts: the bytes that each host's link carries, the
# conformance program, and servers that are lost while chunks are on their way.
# LINKS_SEEDS: of the conformance program (10).
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -euo pipefail

top=$(cd "${top_srcdir:?}" && pwd)
build=$(cd "${top_builddir:?}" && pwd)
# shellcheck source=tests/lib/jobs.sh
. "$top/tests/lib/jobs.sh"
# shellcheck source=tests/lib/mpi.sh
. "$top/tests/lib/mpi.sh"
# shellcheck source=tests/lib/cluster.sh
. "$top/tests/lib/cluster.sh"
# shellcheck source=tests/lib/links.sh
. "$top/tests/lib/links.sh"

jobs_init capstan-test-links
"$top/benchmarks/links" --build "$build" --mbit 0 --servers 2 --hosts 5 --ranks 2 \
    --by-host --groups 3 --mib 24 --turns 3 --ways collective,nonblocking \
    --json "$jobs_tmp/json" read-batch read-halos read-same read-stages read-columns
python3 - "$jobs_tmp/json" <<'END'
import json, sys
rows = [row for row in json.load(open(sys.argv[1]))["rows"]
        if row["pattern"].startswith("read")]
assert len(rows) == 10, rows
for row in rows:  # headers and TCP's retransmissions count too; a copy more is 2
    is_private = row["pattern"] == "read-batch"
    assert row["strategy"] == ("direct" if is_private else "share"), row
    assert 1 <= row["received"] < 1.5, row
    assert row["sent"] < (0.5 if is_private else 1.5), row
END

if ! command -v etcd >/dev/null || ! /usr/bin/python3 -c 'import mpi4py'; then
    echo "no etcd, or no mpi4py"
    exit 77
fi
links_up 3 3 2 --copies 2
seed=${CAPSTAN_SEED:-$$}
echo "conformance from seed $seed"
mpi_run 5 300 "$build/tests/mpi/conformance" --start "$seed" \
    --seeds "${LINKS_SEEDS:-10}" capstan:/conformance

head -c 16M /dev/urandom >"$jobs_tmp/file"
capstan put "$jobs_tmp/file" /file
sent=$(cluster_counter bytes_sent) repeats=$(cluster_counter repeats)
mpi_run 6 200 /usr/bin/python3 -c 'from mpi4py import MPI
MPI.File.Open(MPI.COMM_WORLD, "capstan:/file").Read_at_all(0, bytearray(16 << 20))'
sent=$(($(cluster_counter bytes_sent) - sent)) repeats=$(($(cluster_counter repeats) - repeats))
echo "$sent bytes left the servers, and $repeats requests were repeated"
# A request that is repeated on a busy machine sends its bytes again, up to 8 MiB.
[ $sent -lt $(((17 + 8 * repeats) << 20)) ] || { echo "bytes left the servers twice"; exit 1; }
links_limit 100
cat >"$jobs_tmp/lose.py" <<'END'
"""Kill processes when the first bytes of a shared read have reached rank 0."""
import os, signal, sys
from mpi4py import MPI
world = MPI.COMM_WORLD
right = open(sys.argv[1], "rb").read()
pids = sys.argv[3:] if world.rank == 0 else []
file = MPI.File.Open(world, "capstan:/file")
data = bytearray(len(right))
request, said = file.Iread_at_all(0, data), "right"
try:
    while not request.Test():
        if pids and any(data[::4096]):
            for pid in pids:
                os.kill(int(pid), signal.SIGKILL)
            pids = []
    assert data == right and not pids
except MPI.Exception as error:
    said = f"error {error.Get_error_class()}"
everybody = set(world.allgather(said))
assert everybody == {said} and said.startswith(sys.argv[2]), everybody
END
servers_of() {
    local host
    for host; do
        "$links_hosts" pids "$host"
    done | xargs ps -o pid=,comm= | awk '$2 ~ /capstan-serv/ { print $1 }'
}
# shellcheck disable=SC2046
mpi_run 6 200 /usr/bin/python3 "$jobs_tmp/lose.py" "$jobs_tmp/file" right \
    $(servers_of h2)
# shellcheck disable=SC2046
CAPSTAN_TIMEOUT_MS=4000 mpi_run 6 200 /usr/bin/python3 "$jobs_tmp/lose.py" \
    "$jobs_tmp/file" error $(servers_of h1 h3)
echo ok
