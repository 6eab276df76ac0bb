# SPDX-License-Identifier: BSD-3-Clause
"""own_paths_mpi.py DATA RUN: finds its last step by glob, and writes the next by MPI-IO."""
import glob
import sys

from mpi4py import MPI

data, run = sys.argv[1:]
world = MPI.COMM_WORLD
step = len(glob.glob(f"{run}/step-*")) + 1
world.Barrier()
text = bytearray(1)
source = MPI.File.Open(world, f"{data}/first")
source.Read_at_all(0, text)
result = MPI.File.Open(world, f"{run}/step-{step}", MPI.MODE_CREATE | MPI.MODE_WRONLY)
result.Write_at_all(world.rank, text)
for file in source, result:
    hints = file.Get_info()
    assert any(key.startswith("capstan_") for key in hints), list(hints)
    file.Close()
try:
    MPI.File.Open(world, f"{data}/new", MPI.MODE_CREATE | MPI.MODE_WRONLY)
    sys.exit("the import is writable")
except MPI.Exception as error:
    assert error.Get_error_class() == MPI.ERR_READ_ONLY, error
