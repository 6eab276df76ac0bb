/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A mover thread's access to the source of an absent file.
 *
 * Threads  each has a handle of its own.
 * Failure  -1, and the readers' text in `failure`, of CAPSTAN_FAILURE_MAX bytes.
 *          It is left alone if the mover is only stopping.
 */
#ifndef CAPSTAN_AGENTS_MOVER_SOURCE_H
#define CAPSTAN_AGENTS_MOVER_SOURCE_H

#include "agents/mover/mover.h"

/** Find a source, as origin_find() does. Opens *repo_p if it is NULL. */
int source_find(struct fs **repo_p, const struct mover_options *options,
                fs_stopped_fn *is_stopped, const struct capstan_origin *origin,
                uint64_t size, struct fs_entry *entry_out, char *failure);

/** Get the stamp of a source that has been found. */
struct capstan_stamp source_stamp(const struct fs *repo,
                                  const struct capstan_origin *origin,
                                  const struct fs_entry *entry);

/** Ask the file's home whether a stamp fits.
 *  @return 0; -ESTALE, -EIO, or -ECANCELED if the home is silent, as the repository's error. */
int source_check(struct fs *repo, struct capstan_session *session, uint64_t ino,
                 const char *key, const struct capstan_stamp *stamp);

/** Return how long to wait before a source is read. Some file systems keep times
 *  in steps of one or two seconds, so a file that has just been written could
 *  change again under the same time. */
unsigned source_settling_us(const struct fs *repo,
                            const struct capstan_origin *origin,
                            const struct fs_entry *entry);

/** Set the text from the repository's error, and close it: keys may have changed.
 *  @return -1. */
int source_fail(struct fs **repo_p, const struct mover_options *options,
                const struct capstan_origin *origin, char *failure);

/** Set the text. The remedy always fits; a long cause loses its beginning.
 *  @return -1. */
int source_failure(char *failure, const char *cause, const char *remedy);

#endif
