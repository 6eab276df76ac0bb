/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a session's last opens for reading have brought under a lease: attributes, size
 * and first bytes. Other clients' changes wait for that lease. The session's own do not,
 * so any request of its own that may change something ends all of them.
 *
 * While a program reads on beyond those bytes, as a loader of pictures does, or reads much of
 * the file in pieces, its next open brings the whole file.
 *
 * Units    bytes, nanoseconds.
 * Threads  the session's owner.
 * Failure  none: what is not found here is asked for.
 */
#ifndef CAPSTAN_CLIENT_LEASED_FILES_H
#define CAPSTAN_CLIENT_LEASED_FILES_H

#include "client/paths/lookup.h"

/** Note a read of a file that leased_files_find() has just found. */
void leased_files_note_read(struct capstan_session *session,
                            const struct cli_found *found, uint64_t offset,
                            uint64_t length);

/** Name memory for the whole file in an open, if that is wanted.
 *  @return its registration, which the caller ends before the put; or NULL. */
struct net_mr *leased_files_offer(struct capstan_session *session,
                                  struct proto_req_lookup_open *req);

/** Keep a copy of an answer until found->open_ns, in place of the oldest. */
void leased_files_put(struct capstan_session *session,
                      const struct cli_found *found);

/** Return the answer that a file's home would give now, until the next open; or NULL. */
const struct cli_found *leased_files_find(const struct capstan_session *session,
                                          uint64_t ino);

static inline uint64_t leased_size(const struct cli_found *found)
{
    return inode_is_sealed(&found->inode) ? found->inode.size
                                          : found->object_size;
}

#endif
