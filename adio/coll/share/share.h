/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Share: a read in which each byte is read by one of the ranks that want it,
 * and passed on to the others.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  two-phase takes the place of a share that cannot be prepared, and
 * moves the bytes that a failed read leaves (takeover.c).
 */
#ifndef CAPSTAN_ADIO_COLL_SHARE_H
#define CAPSTAN_ADIO_COLL_SHARE_H

#include "adio/coll/share/flow.h"

/* What all ranks tell each other before bytes move: any rank's 1 counts. */
enum share_word { SHARE_REFUSED, SHARE_OVERLAP, SHARE_WORDS };

struct coll_share {
    struct flows flows;
    int64_t local[SHARE_WORDS];
    int64_t all[SHARE_WORDS];
    bool is_combined; /* `all` is set */
    bool is_reading;  /* flows_read_start() has been called */
    /* assign.c: the answers of the owners that this rank has asked. */
    size_t nanswered;
    struct coll_wire_run *answer;
    int answer_count;
    bool is_receiving;
};

void coll_share_free(struct coll_share **share_p);

/** The steps of COLL_ASSIGN, COLL_READY and COLL_SHARE. */
enum coll_state coll_assign_step(struct coll_op *op);
enum coll_state coll_ready_step(struct coll_op *op);
enum coll_state coll_share_step(struct coll_op *op);

/** Append the runs that have not reached this rank. @return 0 or -ENOMEM. */
int coll_share_missing(const struct coll_share *share, struct coll_list *out);

#endif
