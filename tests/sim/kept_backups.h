/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Backups of the kept files (kept_files.h), and what they must do.
 *
 * The last run has each file as it was when the run was made, unless the backup
 * has named it; then it has the version of the run before. A backup names only
 * files that may be lost. The one exception is that of doc/guarantees.md: a run
 * may have the zeros of an unsealed file whose object is lost with its checksums,
 * but not once the object is back.
 *
 * Threads  one.
 * Failure  ec_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_KEPT_BACKUPS_H
#define CAPSTAN_TESTS_SIM_KEPT_BACKUPS_H

#include "sim/kept_files.h"

/** Make a run, and prune. */
void kept_back_up(void);

/** Compare the cluster with the last run, restore that run elsewhere, and read
 *  its files. Needs a run. */
void kept_check_run(void);

/** Restore a lost file in place, and read it.
 *  @return false: the last run has no exact version of it. */
bool kept_restore(struct kept_file *file);

/** Print what the runs have met, over all seeds. */
void kept_report_backups(void);

#endif
