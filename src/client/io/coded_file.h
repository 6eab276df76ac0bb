/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An open erasure-coded file's cache of its slice layout, fetched from the
 * file's home, and of which slices have failed.
 *
 * An object number means one byte string for ever, so an old record can miss
 * bytes but never confuses them. The record is renewed in the background while
 * a slice is avoided, and by a reader that cannot go on.
 *
 * Units    nanoseconds; a set of slices has bit i for slice i.
 * Threads  the session's owner.
 * Failure  that of the last question is in `ask`; the record stays then.
 */
#ifndef CAPSTAN_CLIENT_CODED_FILE_H
#define CAPSTAN_CLIENT_CODED_FILE_H

#include "base/ec.h"
#include "client/io/open_file.h"
#include "client/session/call.h"

struct coded_file {
    struct ec_layout layout; /* data_count 0: not coded, or not known yet */
    uint32_t suspects;       /* have failed lately, or lie on lost targets */
    uint64_t suspected_ns;
    uint64_t asks; /* questions started */
    uint64_t asked_ns;
    struct cli_call ask;
    char cause[PROTO_TEXT_MAX]; /* of the last failure of a slice */
};

/** True if the file is coded, and its record is here. */
static inline bool coded_file_is_known(const struct capstan_file *file)
{
    return file->coded != NULL && file->coded->layout.data_count > 0 &&
           inode_is_coded(&file->inode);
}

/** True if the others suffice to decode these slices. */
static inline bool coded_may_lose(uint32_t slices)
{
    return __builtin_popcount(slices) <= ERASURE_PARITY;
}

/** Ask the home for the record, unless a question is under way or is younger
 *  than `age_ns`. The answer also renews file->inode. @return 0 or -ENOMEM. */
int coded_file_ask(struct capstan_file *file, uint64_t age_ns);

/** Return the slices that a read of a known file should decode: those in
 *  `failed`, silent ones, and the suspects if enough others are left. */
uint32_t coded_file_avoided(struct capstan_file *file, uint32_t failed);

/**
 * Record a failed call for an object of the file.
 * @return its slice if it has failed for good; none if its target was silent.
 */
uint32_t coded_file_note(struct capstan_file *file, uint64_t object,
                         const struct rpc_call *call, int rc);

/** Free file->coded, which may be NULL. */
void coded_file_end(struct capstan_file *file);

#endif
