# SPDX-License-Identifier: BSD-3-Clause
"""Ranks read interleaved words of a shard by MPI_File, and a dataset by their MPI's loader."""
import sys
from pathlib import Path

import capstan
import numpy
from mpi4py import MPI

world = MPI.COMM_WORLD
expected = numpy.fromfile("data/shard", numpy.uint64)[world.rank::world.size]
words = numpy.zeros(len(expected), numpy.uint64)
file = MPI.File.Open(world, "capstan:/data/shard",
                     info=MPI.Info.Create({"capstan_strategy": "two_phase"}))
file.Set_view(8 * world.rank, MPI.UINT64_T,
              MPI.UINT64_T.Create_resized(0, 8 * world.size).Commit())
file.Read_all(words)
file.Close()
assert (words == expected).all()

with capstan.Dataset("capstan:///photos", batch=8) as data:
    assert world.allreduce(sum(map(len, data))) == 40
maps = Path("/proc/self/maps").read_text()
assert f"{sys.prefix}/lib/libmpi.so" in maps and "/libcapstan_loader" in maps

hosts = set(world.allgather(MPI.Get_processor_name()))
if world.rank == 0:
    name = MPI.get_vendor()[0].lower().replace(" ", "")
    print(f"{name}: {world.size} ranks on {len(hosts)} hosts have read")
