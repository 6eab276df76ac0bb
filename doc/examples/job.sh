#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
#SBATCH --nodes=2 --ntasks-per-node=2
#
# A Slurm job with a cluster of its own, on its own nodes. Build columns.c, and then:
#
#     sbatch job.sh
#
# Outside Slurm, `sh job.sh` does the same on this machine.
#
# What the program writes to capstan:/results ends in ./results. For a real job, name the
# nodes' fast disk and your input too: --scratch /nvme --in images=/images
exec capstan run --out results=/results -- mpirun ./columns capstan:/results/matrix
