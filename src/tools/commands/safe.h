/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan safe-to-stop --handover` for other commands.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_COMMANDS_SAFE_H
#define CAPSTAN_TOOLS_COMMANDS_SAFE_H

#include <capstan/session.h>

/**
 * Hand a server's targets over to other servers before it restarts. Targets
 * without other copies are left out: their clients will wait.
 *
 * @return 0; 1: it is not safe now, for the reason in `why`; -1.
 */
int safe_to_restart(struct capstan_session *session, const char *server,
                    char *why, size_t why_size);

#endif
