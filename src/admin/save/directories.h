/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks the target directories of this host's stopped servers, before they are
 * saved and after they are restored.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_SAVE_DIRECTORIES_H
#define CAPSTAN_ADMIN_SAVE_DIRECTORIES_H

#include "map/cluster.h"

/** Find the newest map stored on this host, in the places that a cluster file
 *  names.
 *  @return NULL: there is none. The caller owns it. */
struct cluster *directories_find_map(const struct cluster *file,
                                     const char *name);

/** True if the server is on this host, by its directories or else its name. */
bool directories_are_here(const struct cluster *map,
                          const struct cluster_server *server);

/** True if a copy's directory holds its target. */
bool directories_have(const struct cluster *map,
                      const struct cluster_target *copy);

/**
 * Check that this host's directories all exist, and date from the same run of
 * their server.
 *
 * @param is_forced  missing ones get only a warning.
 * @return how many servers have directories here, or -1.
 */
int directories_check(const struct cluster *map, bool is_forced);

/** Check that no server holds a lock on a local directory. @return 0 or -1. */
int directories_check_unused(const struct cluster *map);

/** Check that no server of the map accepts a connection. Hosts that do not
 *  answer within two seconds count as stopped. @return 0 or -1. */
int directories_check_stopped(const struct cluster *map);

#endif
