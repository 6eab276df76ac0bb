/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The journal of renames that a killed export of 0.8 leaves in a directory repository.
 *
 * Units    -
 * Threads  that of the repository's handle.
 * Failure  said on stderr; the journal stays.
 */
#ifndef CAPSTAN_MIGRATE_EXPORTS_JOURNAL_H
#define CAPSTAN_MIGRATE_EXPORTS_JOURNAL_H

#include "transfer/fs/fs.h"

/** Finish those renames, if the repository has a journal. @return 0 or -1. */
int journal_replay(struct fs *repo);

#endif
