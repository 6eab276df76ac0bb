/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the ranks below a launcher, so that a warning can pass the launcher by.
 * torchrun and `accelerate launch` die of SIGUSR1, and kill their ranks 30 s
 * after SIGTERM. A launcher that is not recognized gets the signal itself.
 *
 * Units    -
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_AGENTS_JOB_RANKS_H
#define CAPSTAN_AGENTS_JOB_RANKS_H

#include <sys/types.h>

/* The innermost comes first. */
enum launcher { LAUNCHER_TORCHRUN, LAUNCHER_MPIRUN, LAUNCHER_ACCELERATE };

/** True if this launcher has started the process. */
bool ranks_is_of(pid_t pid, enum launcher launcher);

/** Signal the ranks of torchrun or accelerate that this Slurm job has on this
 *  node. @return how many there are. */
unsigned ranks_signal_here(int number);

/** Have all nodes of the job do that. @return true if there is any rank. */
bool ranks_signal_nodes(int number);

#endif
