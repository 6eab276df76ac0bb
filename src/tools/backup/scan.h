/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds all names of a backup's trees while programs rename them, and has them
 * recorded.
 *
 * Threads  the main thread; it starts the pool of upload.h.
 * Failure  as backup.h.
 */
#ifndef CAPSTAN_TOOLS_BACKUP_SCAN_H
#define CAPSTAN_TOOLS_BACKUP_SCAN_H

#include "tools/backup/manifest.h"

/** Check that each tree exists, and that no symbolic link is on its way. */
int scan_check(struct backup *backup);

void scan_trees(struct backup_manifest *manifest);

#endif
