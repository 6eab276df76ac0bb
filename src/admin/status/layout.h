/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Warns of badly placed copies, by the map that the servers have.
 *
 * Threads  one; names of hosts are looked up.
 * Failure  without memory nothing is told.
 */
#ifndef CAPSTAN_ADMIN_STATUS_LAYOUT_H
#define CAPSTAN_ADMIN_STATUS_LAYOUT_H

#include "admin/status/health.h"

/** Add warnings for targets with all copies on one host, and for a server that
 *  is being emptied. */
void status_check_layout(const struct capstan_session *session,
                         struct troubles *troubles);

#endif
