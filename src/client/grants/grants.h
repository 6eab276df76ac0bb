/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A mount's cache of answers, under grants that the servers recall
 * (proto/grants.h). All sessions of the mount share it. The preload library's session
 * has one of its own, and counts as a mount while it uses that.
 *
 * It lies below the calls of call.h, so whatever is built on those uses it. A cached
 * answer is the one that the target would give now.
 *
 * Units    bytes, nanoseconds.
 * Threads  the owner of each session; the cache has one mutex.
 * Failure  what cannot be cached is asked for again.
 */
#ifndef CAPSTAN_CLIENT_GRANTS_H
#define CAPSTAN_CLIENT_GRANTS_H

#include "client/session/call.h"

static inline bool cli_is_mount(const struct capstan_session *session)
{
    return session->grants != NULL && !session->owns_grants;
}

/**
 * After a mount's lookup: fetch more of the directory from that target, if it was
 * asked so often that this pays. Errors are ignored.
 */
void cli_grants_prefetch(struct capstan_session *session,
                         const struct cli_call *lookup, uint64_t deadline_ns);

/** True if a mount should list a directory's part with attributes, for later lookups. */
bool cli_grants_list_fully(struct capstan_session *session, uint16_t target,
                           uint64_t dir);

/** Prepare a listing to go with the request for a directory's state, if a program is likely
 *  to list it next. Only the cache wants its answer. @return false: there is none. */
bool cli_grants_list_early(struct capstan_session *session,
                           const struct cli_call *state,
                           struct cli_call *call_out);

/** Note a directory that this mount has made, and is likely to fill. */
void cli_grants_made_dir(struct capstan_session *session, uint64_t dir);

/** Before a lookup in that directory: fetch its names at the target instead, once. */
void cli_grants_list_made(struct capstan_session *session,
                          const struct cli_call *lookup, uint64_t deadline_ns);

/** Return the inode that a name last stood for, or 0. */
uint64_t cli_grants_guess(struct capstan_session *session, uint16_t target,
                          uint64_t dir, struct proto_bytes name);

/** Confirm revocations, if this is the session that takes the recalls. */
int cli_grants_pump(struct capstan_session *session);

#endif
