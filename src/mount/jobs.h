/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the Slurm job of a thread that uses the mount, for `capstan top`.
 *
 * Threads  any.
 * Failure  a thread whose environment cannot be read has no job.
 */
#ifndef CAPSTAN_MOUNT_JOBS_H
#define CAPSTAN_MOUNT_JOBS_H

#include <stdint.h>
#include <sys/types.h>

/**
 * Return SLURM_JOB_ID of a thread's environment, or 0. It is cached for a second.
 * @param may_read  else only the cache is asked. A read waits 5 ms at most.
 */
uint32_t jobs_find(pid_t thread, bool may_read);

#endif
