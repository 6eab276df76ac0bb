/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds a process's job in its environment. That is Slurm's job, or else a launch:
 * an mpirun of Open MPI, or a torchrun, that spans several hosts. Servers share
 * their links among jobs, so a wrong answer costs time and never data.
 *
 * Units    a job is a number; 0 is none.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_JOB_ID_H
#define CAPSTAN_BASE_JOB_ID_H

#include <stdint.h>

/* Slurm's MaxJobId is 0x03ff0000 by default, and a federation sets the top six bits. */
#define JOB_ID_SLURM_MAX 0xffff0000u
#define JOB_ID_LAUNCHERS 2

/* Zero it before the first call. */
struct job_id_scan {
    uint32_t slurm;
    struct {
        uint32_t size, local_size;
        uint64_t hash; /* of the variables that name the launch */
    } launches[JOB_ID_LAUNCHERS];
};

/** Take in one entry of an environment, "NAME=value". */
void job_id_add(struct job_id_scan *scan, const char *entry);

/** Return the job that the entries have named. */
uint32_t job_id_result(const struct job_id_scan *scan);

/** Return the job of this process. */
uint32_t job_id_self(void);

static inline bool job_id_is_launch(uint32_t job)
{
    return job > JOB_ID_SLURM_MAX && job < UINT32_MAX;
}

#endif
