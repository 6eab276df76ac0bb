/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The map as a server stores it, so that neither an emptied etcd nor an old
 * cluster file takes the server back to places that it has left.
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
 * Servers of 0.3 ignore these files.
 *
 * Threads  any; one writer a server.
 * Failure  a file that is damaged, or of another cluster, counts as none.
 */
#ifndef CAPSTAN_MAP_STORED_H
#define CAPSTAN_MAP_STORED_H

#include "map/cluster.h"

#define STORED_NAME "map"
#define STORED_SERVER_MAX 256

/* What a directory says of itself. */
struct stored_owner {
    bool is_used;     /* it has the identity of a target */
    uint64_t cluster; /* by that identity */
    uint16_t target;
    uint8_t copy;                   /* by its stored map; else COPY_NONE */
    char server[STORED_SERVER_MAX]; /* the same; else "" */
};

void stored_owner(const char *directory, struct stored_owner *owner_out);

/** Does a directory hold this copy's target, but as another copy of the map? */
bool stored_is_swapped(const struct cluster *cluster,
                       const struct cluster_target *self,
                       const struct stored_owner *owner);

/** How many of a server's copies have their directories here.
 *  @param missing_out  set to one that has not, or NULL. */
unsigned stored_count(const struct cluster *cluster, const char *server,
                      const struct cluster_target **missing_out);

/**
 * The newest map that a server has stored, by way of the directories that a file
 * names, and those that the maps there name.
 *
 * @param name  of the file: a secret may lie beside it.
 * @return NULL: none. The caller owns it.
 */
struct cluster *stored_find(const struct cluster *file, const char *name,
                            const char *server);

/** Store a map with a server's copies: those that it names, and those that the
 *  maps `before` it did. No later version is replaced.
 *  @param text  CLUSTER_TEXT_MAX bytes: the first failure.
 *  @return 0 or -errno; the other directories have it all the same. */
int stored_put(const struct cluster *cluster, const char *server, char *text);

#endif
