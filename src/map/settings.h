/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds edits of a cluster file that have no effect, by comparing its settings
 * (all fields but the locations of copies) with those of the map in force.
 *
 * A file may lag behind the map; only an edit is a fault. To tell them apart,
 * the map keeps a comment for each value that a command has replaced. It sets
 * nothing, and release 0.9 would refuse it as a field:
 *
 *     # before version 8, admins had the sum 1f3a5c7e9b2d4f60
 *
 * Threads  pure; any.
 * Failure  without memory, no difference is found.
 */
#ifndef CAPSTAN_MAP_SETTINGS_H
#define CAPSTAN_MAP_SETTINGS_H

#include "map/cluster.h"

/**
 * True if the file gives this setting a value that the map neither has nor had.
 * @param name  "auth", "admins", "root_squash", ...
 */
bool settings_ignore(const struct cluster *map, const struct cluster *file,
                     const char *name);

/**
 * True if settings_ignore() holds for any setting, or if the places of copies
 * differ though the file claims to be as new as the map.
 * @param names  CLUSTER_TEXT_MAX bytes: set to the list of what differs.
 */
bool settings_find_ignored(const struct cluster *map,
                           const struct cluster *file, char *names);

/**
 * Append a comment for each changed setting to the text of the map that follows
 * `before`.
 * @param next_inout  allocated; freed and replaced on success.
 * @return 0, -EINVAL or -ENOMEM.
 */
int settings_note_changes(const struct cluster *before, char **next_inout);

/**
 * True if `file` lacks a setting of `map` that settings_find_ignored() does not
 * compare. Tools that rewrite YAML drop them from a file with the old comments.
 * @param names  CLUSTER_TEXT_MAX bytes: set to the list of their fields.
 */
bool settings_find_lost(const struct cluster *map, const struct cluster *file,
                        char *names);

/** True if two maps have the same key, and the same cards and leaving servers. */
bool settings_have_same_extras(const struct cluster *a,
                               const struct cluster *b);

/** True if the map sets `auth`, even to `none`. */
bool settings_have_auth(const struct cluster *map);

#endif
