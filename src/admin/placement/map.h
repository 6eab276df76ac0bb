/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and changes the cluster map in etcd. A change is a compare-and-swap on
 * the version that was read, so that concurrent commands do not undo each
 * other.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_PLACEMENT_MAP_H
#define CAPSTAN_ADMIN_PLACEMENT_MAP_H

#include <capstan/map.h>

#include "auth/auth.h"
#include "map/cluster.h"
#include "registry/registry.h"

#define SHARED_PLACES_MAX 16

struct shared_map {
    struct capstan_session *session;
    struct registry *registry;
    struct cluster *cluster; /* the latest; earlier ones stay allocated */
    uint64_t seen;           /* the key's version; 0: there is no such key */
    char password[AUTH_PASSWORD_SIZE];
    char *places[SHARED_PLACES_MAX];
    unsigned nplaces;
    bool has_answered;
    bool trusts_file; /* it may be ahead of etcd: `capstan up` has written it */
    bool has_servers; /* etcd had no map, and a server has sent its own */
    bool is_quiet;    /* no message for a silent etcd or an ignored file */
};

/** Open a client of the session's etcd. The map is not read yet.
 *  @param session  borrowed.
 *  @return 0 or -1. */
int shared_map_open(struct shared_map *map, struct capstan_session *session);
/** The same without a session, for shared_map_get(), _put() and _ask() alone. */
int shared_map_open_by(struct shared_map *map, const struct cluster *cluster);
void shared_map_close(struct shared_map *map);

/** Parse the map that a session uses.
 *  @return NULL: no memory. The caller owns it. */
struct cluster *shared_map_of_session(const struct capstan_session *session);

/** Read the current map, and have the session use it. @return 0 or -1. */
int shared_map_read(struct shared_map *map);

/** Apply edits to the map last read; store it in etcd and in the session.
 *  @return 0; 1: read again, since another command was faster or the copy to be
 *  removed is the primary; -1. */
int shared_map_change(struct shared_map *map, const struct cluster_edit *edits,
                      size_t count);

/** True if the map that was read came from etcd or a server, not just from a
 *  file. Prints an error otherwise. */
bool shared_map_is_known(const struct shared_map *map);

/** Set or clear a server's "leaving" mark, which keeps new copies off it.
 *  @return 0 or -1. */
int shared_map_mark(struct shared_map *map, const char *server,
                    bool is_leaving);

/** Parse etcd's map; the session keeps its own.
 *  @param name  as for cluster_parse().
 *  @param cluster_out  NULL: there is none. @return 0 or -1. */
int shared_map_get(struct shared_map *map, const char *name,
                   struct cluster **cluster_out);

/** Store `text` in etcd, unless the map has changed since it was read.
 *  @return as shared_map_change(). */
int shared_map_put(struct shared_map *map, const char *text);

/** Call registry_do(), retry for a while if etcd is silent, and print failures
 *  except -ESTALE. A PUT may get -ESTALE from its own earlier try. */
int shared_map_ask(struct shared_map *map, struct registry_op *op,
                   char **value_out);

#endif
