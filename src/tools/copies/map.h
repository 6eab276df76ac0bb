/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster map in etcd, as commands change it: from the version that was
 * read, so that none of several commands undoes what another has done.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_COPIES_MAP_H
#define CAPSTAN_TOOLS_COPIES_MAP_H

#include <capstan/map.h>

#include <stdbool.h>

#include "auth/auth.h"
#include "map/cluster.h"
#include "registry/registry.h"

#define SHARED_PLACES_MAX 16

struct shared_map {
    struct capstan_session *session;
    struct registry *registry;
    struct cluster *cluster; /* as read or changed last; those before live on */
    uint64_t seen; /* the key's version; 0: there is no such key */
    char password[AUTH_PASSWORD_SIZE];
    char *places[SHARED_PLACES_MAX];
    unsigned nplaces;
    bool has_answered;
    bool trusts_file; /* it may be ahead of etcd: `capstan up` has written it */
    bool has_servers; /* etcd had no map, and one has told its own */
    bool is_quiet; /* say nothing of an etcd that does not answer, or of a file
                      that does not count */
};

/** @param session  borrowed. @return 0 or -1. */
int shared_map_open(struct shared_map *map, struct capstan_session *session);
/** The same without a session, for shared_map_get(), _put() and _ask() alone. */
int shared_map_open_by(struct shared_map *map, const struct cluster *cluster);
void shared_map_close(struct shared_map *map);

/** The map that a session goes by. @return NULL: no memory. The caller owns it. */
struct cluster *shared_map_of_session(const struct capstan_session *session);

/** Have the session go by what is there now. @return 0 or -1. */
int shared_map_read(struct shared_map *map);

/** Change the map that was read last, and have the session go by it.
 *  @return 0; 1: another command was faster, read again, or a copy
 *  that is to go serves its target; -1. */
int shared_map_change(struct shared_map *map,
                      const struct cluster_edit *edits, size_t count);

/** Is the map that was read the cluster's, and not just a file's? If not, that is
 *  said. */
bool shared_map_is_known(const struct shared_map *map);

/** Say in the map that a server takes no copies, or does. @return 0 or -1. */
int shared_map_mark(struct shared_map *map, const char *server, bool is_leaving);

/** Read the map in etcd as it is. @param name  as for cluster_parse().
 *  @param cluster_out  NULL: there is none. @return 0 or -1. */
int shared_map_get(struct shared_map *map, const char *name,
                   struct cluster **cluster_out);

/** Replace the map that was read last. @return as shared_map_change(). */
int shared_map_put(struct shared_map *map, const char *text);

/** registry_do(), which is repeated for a while if nobody answers, and says why it
 *  fails. A PUT may end with -ESTALE, which is not said, by its own earlier try. */
int shared_map_ask(struct shared_map *map, struct registry_op *op,
                   char **value_out);

#endif
