/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Writes and restores the backup of one host, with GNU tar. Its members are:
 *
 *     capstan-map    the map; a comment names each server whose directories
 *                    follow
 *     /...           the secret and the directories, by their whole paths
 *
 * Threads  one.
 * Failure  said on stderr; -1.
 */
#ifndef CAPSTAN_ADMIN_SAVE_ARCHIVE_H
#define CAPSTAN_ADMIN_SAVE_ARCHIVE_H

#include "map/cluster.h"

struct archive {
    const char *path;
    struct cluster *map;
    char *contents; /* the first member */
};

/** Write this host's map, secret and directories to `path`, atomically. */
int archive_write(const char *path, const struct cluster *map);

/** Read the map, and check that the archive has its end. Call archive_close()
 *  also after a failure. @param name  as for cluster_parse(). */
int archive_open(struct archive *archive, const char *path, const char *name);
void archive_close(struct archive *archive);

/** True if the archive has the directories of this server. */
bool archive_has(const struct archive *archive, const char *server);

/** Unpack the secret, unless this host has one. */
int archive_unpack_secret(const struct archive *archive);

/** Check that the directories can be replaced: their disks are mounted, and
 *  they are neither another server's nor another cluster's. */
int archive_check_places(const struct archive *archive);

/** Empty the directories, and unpack them.
 *  @param present  this host's map until now, whose directories are emptied
 * too; or NULL. */
int archive_unpack(const struct archive *archive,
                   const struct cluster *present);

#endif
