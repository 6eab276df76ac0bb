/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Has somebody edited this host's cluster file in vain (map/settings.h)?
 *
 * Threads  one.
 * Failure  while no target answers, nothing is found.
 */
#ifndef CAPSTAN_TOOLS_STATUS_IGNORED_FILE_H
#define CAPSTAN_TOOLS_STATUS_IGNORED_FILE_H

#include "tools/status/health.h"

/** Compare the file with the map of a server that has answered. Servers get
 * five seconds to take up a newer one. @return is *trouble_out set? */
bool ignored_file_find(struct capstan_session *session, const char *file,
                       const struct capstan_answer *answers, size_t count,
                       struct trouble *trouble_out);

#endif
