/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan target edit`: lets a user edit the cluster's current map.
 *
 * Threads  one.
 * Failure  said on stderr; the map stays as it is, and the edited text is kept.
 */
#ifndef CAPSTAN_ADMIN_PLACEMENT_EDIT_H
#define CAPSTAN_ADMIN_PLACEMENT_EDIT_H

#include "admin/placement/map.h"

/** Replace the map with an edited one.
 *  @param name  of this host's cluster file, which is rewritten if servers
 *  could no longer start from it.
 *  @param file  the edited map; NULL: run $VISUAL or $EDITOR on the current
 *  one.
 *  @return the exit status. */
int edit_run(struct capstan_session *session, const char *name,
             const char *file);

#endif
