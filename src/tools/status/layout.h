/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What is wrong with where copies lie, by the map that the servers have.
 *
 * Threads  one; names of hosts are looked up.
 * Failure  without memory nothing is told.
 */
#ifndef CAPSTAN_TOOLS_STATUS_LAYOUT_H
#define CAPSTAN_TOOLS_STATUS_LAYOUT_H

#include "tools/status/health.h"

/** Add copies of one target that share a host, and servers that take none. */
void status_check_layout(const struct capstan_session *session,
                         struct troubles *troubles);

#endif
