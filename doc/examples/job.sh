#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
#SBATCH --nodes=2 --ntasks-per-node=2
#
# A Slurm job with a cluster of its own, on its own nodes. Build columns.c, and then:
#
#     sbatch job.sh
#
# Outside Slurm, `sh job.sh` does the same on this machine. The last `capstan up` sets
# your default cluster, so repeat yours afterwards.
set -e

# The job's directory on each node. It is named here, so that an inherited CAPSTAN_ROOT
# cannot lead the purge to another cluster of yours.
export CAPSTAN_ROOT="/tmp/capstan-job-${SLURM_JOB_ID:-local-$$}"
capstan up
trap 'capstan down --purge' EXIT
eval "$(capstan env --root "$CAPSTAN_ROOT")"

# Copy your input in here, as by `capstan put -r images /`.
capstan mkdir /results
mpirun ./columns capstan:/results/matrix

# The servers and their data disappear with the job.
capstan get -r /results .
