/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The copying of many small files at once, as far as they are plain cases.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  a timeout is said on stderr. Any other leaves the job due.
 */
#ifndef CAPSTAN_TOOLS_COPY_BATCH_H
#define CAPSTAN_TOOLS_COPY_BATCH_H

#include "tools/trees/copy.h"

enum copy_state { COPY_DUE, COPY_DONE, COPY_FAILED };

struct copy_job {
    char *from;
    char *to;
    struct capstan_stat stat; /* of the source */
    bool is_free;             /* most likely nothing has the name `to` */
    enum copy_state state;
    const void *bytes; /* NULL, or all of the source, in the copy's buffers */
};

/** Set the jobs' states and bytes. A destination on this machine is left to
 *  copy_bytes(). @param jobs  within the limits of batch.h. */
void copy_batch(struct copy *copy, bool is_from_remote, bool is_to_remote,
                struct copy_job *const *jobs, size_t count);

#endif
