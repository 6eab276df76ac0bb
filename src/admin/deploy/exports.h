/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets `capstan down` wait for `capstan sync --watch`. Each watcher holds a
 * locked record ROOT/sync-watch.XXXXXX with its operands. `down` lengthens it
 * and waits for the lock; the watcher makes a last pass and, if that succeeds,
 * removes the record. So a record that outlives its lock means that data were
 * not exported.
 *
 * Units    -
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_EXPORTS_H
#define CAPSTAN_ADMIN_DEPLOY_EXPORTS_H

#include <limits.h>
#include <sys/types.h>

#include "console/tool.h"

struct export_record {
    int fd; /* -1: `capstan up` did not make this cluster here */
    off_t size;
    bool is_of_run; /* the cluster belongs to `capstan run` */
    char path[PATH_MAX];
    char note[PATH_MAX]; /* of job_export_begin() */
};

/** Create and lock a watcher's record. For a cluster that the user's `capstan
 *  up` did not make here, only warn.
 *  @return 0 or -1. */
int exports_register(const struct tool_place *place, const char *source,
                     const char *destination, struct export_record *record_out);

/** True if `down` has asked for the last pass. */
bool exports_is_ending(const struct export_record *record);

/** Remove the record. Its lock ends with the process. */
void exports_withdraw(const struct export_record *record);

/** True if a watcher of this root is exporting to `destination`. */
bool exports_has_watcher(const char *root, const char *destination);

/** Have all watchers of a root make their last pass, and wait for them.
 *  @param is_quiet  the caller is not `down`, and reports by itself.
 *  @return 0, or -1: one has not finished, which is reported only once. */
int exports_finish(const char *root, bool is_quiet);

#endif
