/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads pieces of erasure-coded files within a gather (client/io/gather.h).
 *
 * Such a piece is cut into chunks on the data slices. A chunk on an avoided
 * slice is replaced by the same range of k others, its *sources*, which travel
 * with all other chunks and are decoded when the messages are over. A source
 * that the piece itself contains is not read twice.
 *
 * A piece stays single if too few slices are left, if it reaches beyond the end
 * of its file, or while the session's sources take CODED_SOURCE_BYTES.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  -ENOMEM; coded_gather_end() frees what was made.
 */
#ifndef CAPSTAN_CLIENT_CODED_GATHER_H
#define CAPSTAN_CLIENT_CODED_GATHER_H

#include "client/io/gather.h"

#define CODED_SOURCE_BYTES (64u << 20) /* and those of one more piece */

/* What a request knows of the slices, and learns from its own gathers. */
struct coded_attempt {
    uint32_t failed;    /* slices that have failed for good */
    uint64_t waited_ns; /* since its last progress */
};

/** Take the single pieces of coded files that can travel in messages, and add
 *  their chunks to gather->chunks, which grows. @return 0 or -ENOMEM. */
int coded_gather_plan(struct capstan_gather *gather);

/** Record the failure of a message to a slice target. */
void coded_gather_note(const struct gather_message *message);

/** Decode the pieces whose chunks have all come, and free the sources. No
 *  server may reach the gather's memory any more. */
void coded_gather_end(struct capstan_gather *gather);

#endif
