/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The worker, which codes files, rebuilds slices and decodes files.
 *
 * worker.c finds a job, claims it at the file's home (server/ec/op_claim.c) and
 * keeps its lease. jobs.c has the steps of each job. transfer.c moves the bytes,
 * one chunk of every slice at a time, so memory does not depend on the file.
 *
 * Units    bytes, nanoseconds. A set of slices has bit i for slice i.
 * Threads  the session's owner.
 * Failure  a code, with the session's text. A worker may die at any point.
 */
#ifndef CAPSTAN_CLIENT_EC_WORKER_H
#define CAPSTAN_CLIENT_EC_WORKER_H

#include "client/session/call.h"

#define EC_CHUNK (256u << 10)
#define EC_SLICE_TURN 1u /* in which every slice is written */

struct capstan_ec_worker {
    struct capstan_session *session;
    const char *server;
    struct cli_call *looks; /* EC_LOOK, one for each member of the cluster */
    unsigned next_home;     /* homes take turns */
    unsigned next_other;    /* the next of other servers' homes to ask */
    uint64_t helps_from_ns; /* until then it takes no job of those */
    bool was_busy;          /* the last round found a job */
    uint8_t *buffers; /* two chunks of each slice, and two for a comparison */

    /* The slice targets of one map, by their index there. */
    const struct cluster *surveyed; /* or NULL */
    struct cli_call *stats;
    uint64_t *free_bytes; /* 0: it does not answer */
    unsigned nstats;
    uint64_t survey_ns; /* of the last questions */
    bool has_failed;    /* a job has, since then */
};

/* A job that the worker has claimed. */
struct ec_claim {
    struct capstan_ec_worker *worker;
    struct capstan_session *session;
    struct inode inode; /* these two: as of the home's last answer */
    struct ec_record record;
    uint64_t number;
    uint64_t rate; /* bytes a second; 0: no limit */
    struct cli_call renewal;
    uint64_t renew_ns;
};

/* worker.c */

/** Send EC_STEP, and take its answer. @param layout  may be NULL. */
int ec_claim_step(struct ec_claim *claim, enum proto_ec_step what,
                  const struct ec_layout *layout);

/** As cli_turn(), and renew the lease when that is due. */
void ec_claim_turn(struct ec_claim *claim, uint64_t until_ns);

/** @return 0, or -ESTALE if a renewal has found the claim ended. */
int ec_claim_check(struct ec_claim *claim);

/** Bring the slice targets' free bytes up to date. @return 0 or -ENOMEM. */
int ec_survey(struct capstan_ec_worker *worker);

/** Return the slices whose targets did not answer the survey. */
uint32_t ec_survey_silent(const struct capstan_ec_worker *worker,
                          const struct ec_layout *layout);

/* jobs.c */

/** Do a claimed job. @param end_out  the step that ends the claim. */
int ec_job_run(struct ec_claim *claim, enum proto_ec_step *end_out);

/* transfer.c */

/* A transfer of all bytes of a file. Without a layout, a side is the file's columns. */
struct ec_transfer {
    const struct ec_layout *from,
        *to;          /* `to`: the slices that have an object */
    uint32_t wanted;  /* slices to be read or computed */
    uint32_t suspect; /* slices of `from` that are read only as a last resort */
    uint32_t dead;    /* slices of `from` whose targets do not answer */
    bool is_check;    /* read all wanted slices themselves, and write nothing */

    /* Results. */
    uint32_t crcs[ERASURE_SLICES_MAX]; /* of wanted and intact slices */
    uint32_t intact;                   /* slices that were read in full */
    uint32_t damaged; /* slices that their targets could not give; also set on
                         failure */
};

/** Send each slice of a layout a request that begins with its object. */
int ec_call_slices(struct ec_claim *claim, const struct ec_layout *layout,
                   uint16_t opcode, const union proto_req *req);

/** Set the session's text for a file that lacks these slices. @return -EIO. */
int ec_fail_lost(struct ec_claim *claim, uint32_t slices);

/** Run a transfer. A check of all slices also tests that they decode. */
int ec_transfer_run(struct ec_claim *claim, struct ec_transfer *transfer);

#endif
