# SPDX-License-Identifier: BSD-3-Clause
"""netCDF4's modes do at PATH what they do to a local file.

    test_names_netcdf4.py PATH
"""
import sys
from typing import Any

import netCDF4
import numpy
from mpi4py import MPI


def opened(mode: str, **options: Any) -> Any:
    MPI.COMM_WORLD.Barrier()
    return netCDF4.Dataset(sys.argv[1], mode, parallel=True, comm=MPI.COMM_WORLD, info=MPI.Info(),
                           **options)


def add(mode: str, name: str) -> None:
    with opened(mode) as file:
        file.createDimension(name, 1000)
        file.createVariable(name, "i4", (name,))[:] = numpy.arange(1000)


def variables() -> list[str]:
    with opened("r") as file:
        assert all((each[:] == numpy.arange(1000)).all() for each in file.variables.values())
        return list(file.variables)


add("w", "first")
add("a", "second")
add("r+", "third")
assert variables() == ["first", "second", "third"]
try:
    opened("w", clobber=False)
    sys.exit("clobber=False has opened a file that exists")
except OSError:
    assert len(variables()) == 3
add("w", "anew")
assert variables() == ["anew"]
