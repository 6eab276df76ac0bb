/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * VERIFY: before a copy is given up, the primary scrubs the whole target. So
 * the copies that stay get every block and object that only that copy has
 * whole. The check runs in the background, and each request tells how far it
 * is. A takeover forgets it.
 *
 * Threads  the target's reactor. All calls allow NULL.
 * Failure  a step in which a copy failed to answer is repeated.
 */
#ifndef CAPSTAN_SERVER_CHECK_VERIFY_H
#define CAPSTAN_SERVER_CHECK_VERIFY_H

#include <stdbool.h>
#include <stdint.h>

struct verify;

/** Start the steps that are due. @return how many. */
int verify_poll(struct verify *verify, uint64_t now);

/** Is no step under way? */
bool verify_is_idle(const struct verify *verify);

/** Free it, after the objects and rpc are closed. */
void verify_destroy(struct verify **verify_p);

#endif
