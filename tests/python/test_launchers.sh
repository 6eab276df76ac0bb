# SPDX-License-Identifier: BSD-3-Clause
# README's lines with conda's Python: by the machine's mpirun, whose MPI is another than
# mpi4py's, and by torchrun that mpirun has started. test_launchers_more.sh has the rest.
. "$top_srcdir/tests/python/torch2.sh"

example README Programs 2 >lines.py
test=$top_srcdir/tests/python/test_launchers.py
quiet "mpirun" "$MPIRUN" --oversubscribe --bind-to none -n 2 "$python" "$test" lines.py 2 spawn
quiet "torchrun under mpirun" "$MPIRUN" --bind-to none -n 1 "$conda_prefix/bin/torchrun" \
    --master-addr 127.0.0.1 --nproc-per-node 2 "$test" lines.py 2
