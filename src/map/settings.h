/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The settings of a map: what it says besides where copies lie.
 *
 * A cluster file may lag behind the map, but one that somebody has edited in
 * vain is a fault. To tell the two apart, the map keeps a comment for each
 * value that a command has replaced:
 *
 *     # before version 8, admins had the sum 1f3a5c7e9b2d4f60
 *
 * Threads  pure; any.
 * Failure  without memory, no difference is found.
 */
#ifndef CAPSTAN_MAP_SETTINGS_H
#define CAPSTAN_MAP_SETTINGS_H

#include "map/cluster.h"

/** Does a file give this setting a value that the map neither has nor had?
 *  @param name  "auth", "admins", "root_squash", ... */
bool settings_ignore(const struct cluster *map, const struct cluster *file,
                     const char *name);

/** The same for any setting, and for the places of copies if the file claims to
 *  be as new as the map. @param names  CLUSTER_TEXT_MAX bytes: which. */
bool settings_find_ignored(const struct cluster *map,
                           const struct cluster *file, char *names);

/** Add the comments to the text of the map that follows `before`.
 *  @param next_inout  allocated, and replaced. @return 0, -EINVAL or -ENOMEM.
 */
int settings_note_changes(const struct cluster *before, char **next_inout);

#endif
