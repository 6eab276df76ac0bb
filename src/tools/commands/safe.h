/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The check and handover of `capstan safe-to-stop`, for other commands.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_COMMANDS_SAFE_H
#define CAPSTAN_TOOLS_COMMANDS_SAFE_H

#include <capstan/session.h>

/**
 * Check that a server can restart safely; if so, hand its targets over to other
 * servers. Targets without other copies are left out: their clients will wait.
 *
 * @return 0; 1: it is not safe now, for the reason in `why`; -1.
 */
int safe_to_restart(struct capstan_session *session, const char *server,
                    char *why, size_t why_size);

/**
 * Turn a code of capstan_copy_lead() into one of safe_to_restart(). A copy that
 * its primary calls in sync can still refuse to take over, until etcd lists it.
 */
int safe_handover_result(const struct capstan_session *session, int rc,
                         const char *server, char *why, size_t why_size);

#endif
