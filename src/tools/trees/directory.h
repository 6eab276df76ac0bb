/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A directory of this machine or of the cluster, as a repository.
 *
 * Units, threads and failure as repository/repository.h.
 */
#ifndef CAPSTAN_TOOLS_DIRECTORY_H
#define CAPSTAN_TOOLS_DIRECTORY_H

#include <capstan/session.h>

#include "repository/repository.h"

/** @param session  borrowed; NULL: the path is on this machine.
 *  @return NULL without memory. The path is not looked at yet. */
struct repo *directory_open(struct capstan_session *session, const char *path,
                            repo_stopped_fn *is_stopped);

/** In a cluster: go on with another session. NULL: leave the staged file. */
void directory_adopt(struct repo *repo, struct capstan_session *session);

/** In a cluster: the inode of the file that write() has begun last. */
uint64_t directory_written_ino(const struct repo *repo);

#endif
