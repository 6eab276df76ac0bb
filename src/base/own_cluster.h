/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds a user's default cluster file, for when no variable names one:
 *
 *     ~/.capstan/job-ID.yaml    in Slurm job ID: `capstan up` ran there
 *     ~/.capstan/cluster.yaml   else
 *
 * Jobs share the home directory, so each has a name of its own.
 *
 * Threads  any, while nobody changes the environment.
 * Failure  no HOME, no file.
 */
#ifndef CAPSTAN_BASE_OWN_CLUSTER_H
#define CAPSTAN_BASE_OWN_CLUSTER_H

#include <stdint.h>

/* For the message about a cluster file that does not exist. */
#define OWN_CLUSTER_REMEDY                                                     \
    "`capstan up` starts your own cluster, which only the hosts of its "       \
    "--hosts can use"

/** The number of the Slurm job that this process belongs to, as text, or NULL.
 */
const char *own_cluster_job(void);

/** Convert a job's text. @return 0 for NULL, or unless it is a 32-bit number. */
uint32_t own_cluster_job_number(const char *text);

/**
 * Build the path of the file that `capstan up` writes for this job or user.
 * @param path  PATH_MAX bytes.
 * @return false: HOME is not set, or too long.
 */
bool own_cluster_name(char *path);

/**
 * Find the job's cluster file, or else the user's.
 * @param path  PATH_MAX bytes.
 * @return false: neither exists.
 */
bool own_cluster_find(char *path);

#endif
