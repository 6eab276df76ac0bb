/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The rounds of KEEP_OPEN in a session that keeps its files. A round names the
 * files that were open at the last one, so a short opening costs no message.
 *
 * Units    nanoseconds.
 * Threads  the session's owner.
 * Failure  the next round makes up for one that fails.
 */
#ifndef CAPSTAN_CLIENT_MOUNT_LEASES_H
#define CAPSTAN_CLIENT_MOUNT_LEASES_H

#include "client/cli.h"

/** Keep a file that has just been opened, if its session keeps files. */
void cli_keep_add(struct capstan_file *file);

/** End a round, or start one that is due. @return things done. */
int cli_keep_pump(struct capstan_session *session);
uint64_t cli_keep_next_timer(const struct capstan_session *session);

/** Return when the session needs a turn if nobody watches its network. */
uint64_t cli_keep_next_turn(const struct capstan_session *session);

void cli_keep_abandon(struct capstan_session *session);

#endif
