/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan target edit: a person changes the map that the cluster has now.
 *
 * Threads  one.
 * Failure  said on stderr; the map stays as it is, and the edited text is kept.
 */
#ifndef CAPSTAN_TOOLS_COPIES_EDIT_H
#define CAPSTAN_TOOLS_COPIES_EDIT_H

#include "tools/copies/map.h"

/** @param name  of this host's cluster file, which is rewritten if servers
 * cannot start by it any more.
 *  @param file  the edited map; NULL: $VISUAL or $EDITOR gets one.
 *  @return the exit status. */
int edit_run(struct capstan_session *session, const char *name,
             const char *file);

#endif
