/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Asks Slurm's commands about the job that this process belongs to.
 *
 * Units    seconds, always relative: no clocks of two hosts are compared.
 * Threads  one.
 * Failure  not printed; each call says what it assumes without an answer.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_SLURM_H
#define CAPSTAN_ADMIN_DEPLOY_SLURM_H

#include <stdint.h>
#include <sys/types.h>

#define SLURM_STEP_NAME "capstan-part" /* of the steps that Capstan starts */
#define SLURM_UNLIMITED UINT32_MAX

/** The job's number, or 0 outside a job. */
uint32_t slurm_job(void);

/** How often the job has been requeued. */
uint32_t slurm_attempt(void);

/** The process of the batch script, or of salloc; 0 if it is not known. */
pid_t slurm_script(void);

/** True if a batch script runs, and has inherited this variable through sbatch. */
bool slurm_is_from_submitter(const char *variable);

/** The time until the job's limit.
 *  @return 0; 1: Slurm is ending the job, and starts no further step; -1. */
int slurm_time_left(uint32_t *seconds_out);

/** True only if Slurm answers, and has no such job of this user any more. */
bool slurm_has_ended(uint32_t job);

/** True if the job has a step that is not Capstan's, or Slurm does not tell. */
bool slurm_has_programs(void);

/** Signal the tasks of all steps, but not the batch script. @return 0 or -1. */
int slurm_signal_steps(int number);

/** Requeue the job, which ends this attempt. @return 0 or -1. */
int slurm_requeue(void);

#endif
