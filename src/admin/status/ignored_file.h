/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Detects edits of this host's cluster file that have no effect, since the
 * cluster's map overrides them (map/settings.h).
 *
 * Threads  one.
 * Failure  while no target answers, nothing is found.
 */
#ifndef CAPSTAN_ADMIN_STATUS_IGNORED_FILE_H
#define CAPSTAN_ADMIN_STATUS_IGNORED_FILE_H

#include "admin/status/health.h"

/** Describe the settings of the file that the servers' map overrides. If the
 *  file is newer, the servers get five seconds to take it up.
 *  @return true if *trouble_out is set. */
bool ignored_file_find(struct capstan_session *session, const char *file,
                       const struct capstan_answer *answers, size_t count,
                       struct trouble *trouble_out);

/** The same for a warning: the file has `auth` without the servers' key, or has
 *  lost other settings. */
bool ignored_file_find_lost(struct capstan_session *session, const char *file,
                            const struct capstan_answer *answers, size_t count,
                            struct trouble *trouble_out);

#endif
