/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks a file's copies before a step that cannot be undone. A seal fixes what
 * the primaries have, and a copy that returns is overwritten with that. Coding
 * and releasing give up all copies.
 *
 * As before a move (server/check/verify.h), each column's primary compares the
 * object with the other copies, and restores what one has lost. The blocks are
 * checked and mended by the reads of the coder or the archiver.
 *
 * A copy that is away is awaited until it has been so for the session's timeout.
 * A session that does not wait for absent files does not wait for copies either.
 *
 * Threads  the session's owner.
 * Failure  -EHOSTDOWN, with the server and the remedy in the session's text; or
 *          the code of a call.
 */
#ifndef CAPSTAN_CLIENT_TIER_VERIFY_H
#define CAPSTAN_CLIENT_TIER_VERIFY_H

#include "client/session/call.h"

enum cli_verify {
    CLI_VERIFY_ALL,   /* every copy must take part */
    CLI_VERIFY_EMPTY, /* only where a column is empty, and may have had bytes */
};

int cli_verify_copies(struct capstan_session *session,
                      const struct inode *inode, enum cli_verify how,
                      const char *what);

#endif
