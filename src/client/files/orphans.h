/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A session's leases on its open files, which keep them once their names are
 * gone (server/names/orphans.h).
 *
 * Units    nanoseconds.
 * Threads  the session's owner.
 * Failure  the next round makes up for one that fails. A lease that cannot be
 *          renewed ends, and the file with it.
 */
#ifndef CAPSTAN_CLIENT_ORPHANS_H
#define CAPSTAN_CLIENT_ORPHANS_H

#include "client/paths/path.h"

/** Keep a file that has just been opened, if its session keeps files. */
void cli_keep_add(struct capstan_file *file);

/** True if this name may be that of a file which the session has open. */
bool cli_may_hold(const struct capstan_session *session,
                  const struct cli_name *name);

/** The home holds a file whose name was removed: renew that lease from now on,
 *  or drop it if the file is not open. */
void cli_hold_begin(struct capstan_session *session, uint64_t ino,
                    uint64_t deadline_ns);

/** A file has left its session's list: drop its hold with the last opening. */
void cli_hold_end(const struct capstan_file *file);

/** End rounds, and start those that are due. @return things done. */
int cli_keep_pump(struct capstan_session *session);
uint64_t cli_keep_next_timer(const struct capstan_session *session);

/** Return when a session that keeps files needs a turn, if nobody watches its
 *  network. */
uint64_t cli_keep_next_turn(const struct capstan_session *session);

/** The session ends, with its files still listed: drop all holds. */
void cli_keep_abandon(struct capstan_session *session);

#endif
