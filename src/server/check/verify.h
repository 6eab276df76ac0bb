/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * VERIFY: before a copy is removed, the primary scrubs the whole target. So the
 * remaining copies get every block and object that is intact only on that copy.
 * The check runs in the background, and each request returns its progress. A
 * takeover discards it. For the copies of one file: client/tier/verify.h.
 *
 * Threads  the target's reactor. All calls allow NULL.
 * Failure  a step in which a copy failed to answer is repeated.
 */
#ifndef CAPSTAN_SERVER_CHECK_VERIFY_H
#define CAPSTAN_SERVER_CHECK_VERIFY_H

#include <stdint.h>

struct verify;

/** Start the steps that are due. @return how many. */
int verify_poll(struct verify *verify, uint64_t now);

/** Free it, after the objects and rpc are closed. */
void verify_destroy(struct verify **verify_p);

#endif
