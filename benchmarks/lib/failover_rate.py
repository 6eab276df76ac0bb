# SPDX-License-Identifier: BSD-3-Clause
"""Ranks write or read a file collectively, and print the MiB/s, for benchmarks/failover.

usage: mpirun python3 failover_rate.py FILE MIB write|read
"""
import sys

from mpi4py import MPI

WORLD = MPI.COMM_WORLD
path, mib, is_write = sys.argv[1], int(sys.argv[2]), sys.argv[3] == "write"
file = MPI.File.Open(WORLD, path,
                     MPI.MODE_CREATE | MPI.MODE_WRONLY if is_write else MPI.MODE_RDONLY)
wanted = bytes([WORLD.rank + 1]) * (1 << 20)
for piece in range(0 if is_write else min(mib, 16)):  # finds each target's primary, untimed
    file.Read_at(piece << 20, bytearray(1))
WORLD.Barrier()
began = MPI.Wtime()
for piece in range(WORLD.rank, mib, WORLD.size):
    data = bytearray(wanted if is_write else len(wanted))
    (file.Write_at_all if is_write else file.Read_at_all)(piece << 20, data)
    if data != wanted:
        WORLD.Abort(1)
if WORLD.rank == 0:
    print(mib / (MPI.Wtime() - began))
if is_write:
    file.Sync()
file.Close()
