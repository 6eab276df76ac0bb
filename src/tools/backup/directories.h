/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The directories that a map gives to the servers of this host, while these are
 * stopped: before they are saved, and after they were put back.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_BACKUP_DIRECTORIES_H
#define CAPSTAN_TOOLS_BACKUP_DIRECTORIES_H

#include "map/cluster.h"

/** The newest map that is stored on this host, by way of a cluster file.
 *  @return NULL: there is none. The caller owns it. */
struct cluster *directories_find_map(const struct cluster *file,
                                     const char *name);

/** Is a server this host's, by its directories or else by its name? */
bool directories_are_here(const struct cluster *map,
                          const struct cluster_server *server);

/** Does a copy's directory hold its target? */
bool directories_have(const struct cluster *map,
                      const struct cluster_target *copy);

/**
 * Check that this host's directories are all there, and of one time.
 *
 * @param is_forced  missing ones get only a warning.
 * @return how many servers have directories here, or -1.
 */
int directories_check(const struct cluster *map, bool is_forced);

/** Check that no server uses this host's directories. @return 0 or -1. */
int directories_check_unused(const struct cluster *map);

/** Check that nothing listens where the map has a copy. Hosts that do not
 * answer within two seconds count as stopped. @return 0 or -1. */
int directories_check_stopped(const struct cluster *map);

#endif
