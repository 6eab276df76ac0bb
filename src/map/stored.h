/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Saves the cluster map on a server's disks, and finds the newest one there, so
 * that an emptied etcd or old cluster file cannot undo the moves of copies.
 *
 *     DIRECTORY/map          beside each copy, also one that has moved away
 *     DISK/SERVER-ID.map     once commands change the map: for a server whose
 *                            cluster file names no directory that is left
 *
 * Both are the map's text behind one line, which also tells whose copy a
 * directory is, whatever host has its disk:
 *
 *     # stored map, sum XXH64 of the text, copy NUMBER, server NAME
 *
 * The first comma is followed by a form feed, so that the file as a whole is no
 * YAML. Release 0.9 would else rewrite its own text before saving it over ours,
 * and thus spoil the sum.
 *
 * Threads  any; one writer a server.
 * Failure  a file that is damaged, or of another cluster, counts as none.
 */
#ifndef CAPSTAN_MAP_STORED_H
#define CAPSTAN_MAP_STORED_H

#include "map/cluster.h"

#define STORED_NAME "map"
#define STORED_SERVER_MAX 256

/* The owner of a directory, by its identity file and its stored map. */
struct stored_owner {
    bool is_used;     /* it has the identity of a target */
    uint64_t cluster; /* by that identity */
    uint16_t target;
    uint8_t copy;                   /* by its stored map; else COPY_NONE */
    char server[STORED_SERVER_MAX]; /* the same; else "" */
};

void stored_owner(const char *directory, struct stored_owner *owner_out);

/**
 * True if the directory holds this copy's target, but as a copy that the map
 * gives to another server.
 */
bool stored_is_swapped(const struct cluster *cluster,
                       const struct cluster_target *self,
                       const struct stored_owner *owner);

/**
 * Count the copies of a server whose directories are present on this host.
 * @param missing_out  set to a copy whose directory is missing, or NULL.
 */
unsigned stored_count(const struct cluster *cluster, const char *server,
                      const struct cluster_target **missing_out);

/**
 * Find the newest map that a server has stored. Searches the directories that
 * the cluster file names, then those that the maps found there name.
 *
 * @param name  path of the cluster file: a secret may lie beside it.
 * @return the map, which the caller owns, or NULL if there is none.
 */
struct cluster *stored_find(const struct cluster *file, const char *name,
                            const char *server);

/**
 * Store a map in the directories of a server's copies, both those that it names
 * and those that the maps in its `before` list named. Never replaces a later
 * version.
 * @param text  CLUSTER_TEXT_MAX bytes: describes a failure.
 * @return 0 or -errno; the other directories get the map all the same.
 */
int stored_put(const struct cluster *cluster, const char *server, char *text);

#endif
