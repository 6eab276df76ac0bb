/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names the disks and cards that work only in part.
 *
 * Threads  one.
 * Failure  without memory a check is left out; long lists are cut.
 */
#ifndef CAPSTAN_ADMIN_STATUS_HARDWARE_H
#define CAPSTAN_ADMIN_STATUS_HARDWARE_H

#include <capstan/paths.h>

#include "admin/status/health.h"

/** Add a warning for disks that hang, and one for slow ones. */
void hardware_check_disks(const struct health_target *targets, size_t count,
                          struct troubles *troubles);

/** Test the paths from this host. @return true if `found_out` has faulty ones. */
bool hardware_check_paths(struct capstan_session *session, uint32_t timeout_ms,
                          struct trouble *found_out);

/** Describe a card's fault: "loses packets". */
const char *hardware_say_path(enum capstan_path_fault fault);

#endif
