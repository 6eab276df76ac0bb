/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The process that serves a mount, from the state that its keeper holds (keeper.h).
 *
 * Threads  the main one.
 * Failure  it tells its keeper why it cannot start.
 */
#ifndef CAPSTAN_MOUNT_DAEMON_H
#define CAPSTAN_MOUNT_DAEMON_H

#include "mount/options.h"
#include "mount/state.h"

/* Values of a state's is_ending. */
enum { DAEMON_UNMOUNTED = 1, DAEMON_SIGNALED };

/**
 * Serve until the mount ends.
 * @param state  that of a keeper that has only forked; NULL: the keeper sends it.
 * @return an exit status.
 */
int daemon_run(struct mount_options *given, int keeper, struct state *state);

/** Point the standard streams to /dev/null, but errors to the log if there is one. */
void daemon_leave_terminal(const struct mount_options *given);

#endif
