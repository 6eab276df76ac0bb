# SPDX-License-Identifier: BSD-3-Clause
"""Which rank of how many, by the variables of launchers. None of them starts MPI."""
import os
import sys
from unittest import mock

import capstan
from capstan import _ranks

MPIRUN = "OMPI_COMM_WORLD_RANK=1 OMPI_COMM_WORLD_SIZE=2 "
SRUN = "SLURM_PROCID=1 SLURM_NTASKS=2 SLURM_STEP_NUM_TASKS=2 "
for variables, expected in (
        ("", (0, 1, "alone")),
        ("SLURM_PROCID=0 SLURM_NTASKS=4", (0, 1, "alone")),
        ("RANK=2 WORLD_SIZE=3", (2, 3, "launcher")),
        ("PMI_RANK=2 PMI_SIZE=3", (2, 3, "mpi")),
        (SRUN, (1, 2, "launcher")),
        (SRUN + "PMIX_RANK=1", (1, 2, "mpi")),
        (SRUN + "RANK=5 WORLD_SIZE=8", (5, 8, "launcher")),
        (SRUN + "OMPI_COMM_WORLD_RANK=5 OMPI_COMM_WORLD_SIZE=8", (5, 8, "mpi")),
        (MPIRUN + "RANK=1 LOCAL_RANK=1 WORLD_SIZE=2", (1, 2, "mpi")),
        (MPIRUN + "RANK=0 WORLD_SIZE=1", (1, 2, "mpi")),
        (MPIRUN + "RANK=5 LOCAL_RANK=1 WORLD_SIZE=8", (5, 8, "launcher")),
        (MPIRUN + "RANK=0 WORLD_SIZE=2 TORCHELASTIC_RUN_ID=a", (0, 2, "launcher")),
        (MPIRUN + "RANK=0 WORLD_SIZE=2", "0 of 2 by RANK and WORLD_SIZE, but 1 of 2 by MPI"),
        ("WORLD_SIZE=2 LOCAL_RANK=1", "WORLD_SIZE=2, but nothing says"),
        ("WORLD_SIZE=2 RANK=2", "WORLD_SIZE=2, but nothing says")):
    with mock.patch.dict(os.environ, (pair.split("=") for pair in variables.split()),
                         clear=True):
        try:
            found = _ranks.find()
        except capstan.Error as error:
            assert isinstance(expected, str) and expected in str(error), (variables, error)
            continue
        assert found == expected, (variables, found)
        assert found.source == "mpi" or _ranks.communicator() is None
assert "mpi4py" not in sys.modules
