# SPDX-License-Identifier: BSD-3-Clause
"""Accesses whose reports test_report.sh knows, on three ranks. Each has a file of its name."""
import os
import random

import h5py
import numpy
from mpi4py import MPI

WORLD = MPI.COMM_WORLD
MIB = 1 << 20


def opened(name: str) -> MPI.File:
    file = MPI.File.Open(WORLD, f"capstan:/{name}", MPI.MODE_CREATE | MPI.MODE_RDWR)
    file.Write_at_all(WORLD.rank * 4 * MIB, bytes(4 * MIB))
    WORLD.Barrier()
    return file


def plain_files() -> None:
    opened("together").Close()

    file = opened("same")
    file.Read_at(0, bytearray(MIB))
    file.Iread_at(MIB, bytearray(MIB)).Wait()
    file.Read_at_all(0, bytearray(MIB))
    file.Close()

    file = opened("apart")  # but for a header
    file.Read_at(0, bytearray(512))
    file.Read_at(WORLD.rank * MIB, bytearray(MIB))
    file.Close()

    places = random.Random(1).sample(range(6000), 1200)[WORLD.rank::3]
    for name in "reads", "writes":
        file = opened(name)
        for place in places:
            (file.Read_at if name == "reads" else file.Write_at)(place * 2048, bytearray(2048))
        file.Close()


def hdf5_files() -> None:
    """h5py makes a collective for each write in `collective`, but to read needs read_direct()."""
    row = numpy.zeros(1000, "i4")
    for name in "indexed", "direct":
        path = f"capstan:/{name}.h5"
        if WORLD.rank == 0:
            with h5py.File(path + ".new", "w", driver="mpio", comm=MPI.COMM_SELF) as file:
                file["rows"] = numpy.arange(3000, dtype="i4").reshape(3, 1000)
            os.rename(path + ".new", path)
        WORLD.Barrier()
        with h5py.File(path, "r", driver="mpio", comm=WORLD) as file:
            rows = file["rows"]
            with rows.collective:
                if name == "direct":
                    rows.read_direct(row, numpy.s_[WORLD.rank])
                else:
                    row[:] = rows[WORLD.rank]
        assert row[0] == WORLD.rank * 1000


plain_files()
hdf5_files()
