/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Starts and stops movers in the background, one for each repository:
 *
 *     ROOT/mover-N       how it is started: AWS's settings without the keys,
 *                        the endpoint that they gave,
 *                        options and repository, each ended by a NUL
 *     ROOT/mover-N.pid   it ends when this names another process, or is gone
 *     ROOT/mover-N.log
 *
 * ROOT is that of `capstan up`; for any other cluster it is a directory below
 * ~/.capstan/movers. Keys reach a mover by its environment or AWS's files.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_AGENTS_MOVER_BACKGROUND_H
#define CAPSTAN_AGENTS_MOVER_BACKGROUND_H

#include "console/options.h"

/* A mover logs this once it is ready. */
#define BACKGROUND_READY "serves "

/** Start the repository's mover as a daemon, unless it runs. One that has other
 *  options or keys is replaced.
 *  @param rows  the options to pass on; if none is set, the recorded ones stay.
 *  @param is_reached  this process has reached the repository, so its AWS
 *  variables are all that count; else recorded ones fill in.
 *  @return 0 or -1. */
int background_start(const struct tool_place *place, const char *repository,
                     const struct option_row *rows, bool is_reached);

/** Refuse an S3 repository that this host's mover serves from another endpoint,
 *  while files depend on it: origins do not record the endpoint.
 *  @return 0 or -1. */
int background_check(const struct tool_place *place, const char *repository);

/** Stop a mover, and delete its record. @return 0 or -1. */
int background_stop(const struct tool_place *place, const char *repository);

/** Start the recorded movers that do not run, for `capstan up`. */
void background_up(const char *root);

/** Stop all movers of a root, for `capstan down`. @return 0 or -1. */
int background_down(const char *root);

#endif
