/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Who causes the load: the requests and bytes of users, jobs and hosts.
 *
 * A job is Slurm's number, or 0 for none. A session takes it from SLURM_JOB_ID.
 * It is the caller's claim, and decides no right. Servers share their links and
 * disks equally among jobs.
 *
 * Units    bytes, nanoseconds.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_LOAD_H
#define CAPSTAN_LOAD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/file.h>
#include <capstan/upgrade.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The job of the cluster's own background work, which yields to all others. */
#define CAPSTAN_JOB_UPKEEP UINT32_MAX

struct capstan_caller {
    uint32_t user;
    uint32_t job;
};

/**
 * Have servers count the session's next requests for this caller. The user also
 * decides quotas. It holds until capstan_session_set_cred(), and only if the
 * session may act for others.
 */
void capstan_session_set_caller(struct capstan_session *session,
                                const struct capstan_caller *caller);

/** The same for the reads and writes of one file, whatever its session's caller. */
void capstan_file_set_caller(struct capstan_file *file,
                             const struct capstan_caller *caller);

enum capstan_load_by { CAPSTAN_LOAD_USER, CAPSTAN_LOAD_JOB, CAPSTAN_LOAD_HOST };

struct capstan_load_row {
    struct capstan_caller caller; /* by user, its job is 0; by host, both are */
    char host[CAPSTAN_HOST_MAX];  /* only by host */
    uint64_t operations, bytes_read, bytes_written;
    uint64_t id; /* the library's */
};

/* The load between two samples. Zero it before the first. */
struct capstan_load {
    struct capstan_load_row *rows; /* the busiest first */
    size_t nrows;
    uint64_t interval_ns;
    unsigned nanswered; /* targets */
    bool is_own;        /* the servers have told only the calling user's rows */
    /* The library's. */
    struct capstan_load_row *counts;
    size_t ncounts;
    uint64_t sampled_ns;
};

/**
 * Sample all targets, and replace *load by what happened since its last sample.
 * The first sample has all that the targets still know, also of finished jobs.
 * A target has 512 rows of each kind. With more callers it keeps the busiest,
 * and the others' numbers may be too low.
 *
 * @param by  the same in all samples of one *load.
 * @return 0, or why a target is left out: -ETIMEDOUT, -EINVAL or -ENOMEM.
 *         *load then has the other targets.
 */
int capstan_load_sample(struct capstan_session *session,
                        enum capstan_load_by by, struct capstan_load *load);

/** Return the mean time that a row's reads and writes spent in servers; 0 if it
 *  has none. */
uint64_t capstan_load_wait_ns(const struct capstan_load_row *row);

/** Free what the samples have allocated. */
void capstan_load_fini(struct capstan_load *load);

#ifdef __cplusplus
}
#endif

#endif
