/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Movers in the background, one for each repository:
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
#ifndef CAPSTAN_TOOLS_BACKGROUND_H
#define CAPSTAN_TOOLS_BACKGROUND_H

#include "tools/options.h"

/* A mover's log has this once it works. */
#define BACKGROUND_READY "serves "

/** Have a mover run. One that has other options or keys is replaced.
 *  @param rows  the options to pass on; if none is set, the recorded ones stay.
 *  @param is_reached  this process has reached the repository, so its AWS
 *                     variables are all that count; else recorded ones fill in.
 *  @return 0 or -1. */
int background_start(const struct tool_place *place, const char *repository,
                     const struct option_row *rows, bool is_reached);

/** Origins name no endpoint. So refuse an S3 repository that this host's mover
 *  serves from another one, while files depend on that. @return 0 or -1. */
int background_check(const struct tool_place *place, const char *repository);

/** End a mover for good. @return 0 or -1. */
int background_stop(const struct tool_place *place, const char *repository);

/** For `capstan up`: start the recorded movers that do not run. */
void background_up(const char *root);

/** For `capstan down`: end all. @return 0 or -1. */
int background_down(const char *root);

#endif
