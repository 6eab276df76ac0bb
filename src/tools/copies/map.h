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
    bool is_quiet; /* say nothing of an etcd that does not answer, or of a file
                      that does not count */
};

/** @param session  borrowed. @return 0 or -1. */
int shared_map_open(struct shared_map *map, struct capstan_session *session);
void shared_map_close(struct shared_map *map);

/** Have the session go by what is there now. @return 0 or -1. */
int shared_map_read(struct shared_map *map);

/** Change the map that was read last, and have the session go by it.
 *  @return 0; 1: another command was faster, read again, or a copy
 *  that is to go serves its target; -1. */
int shared_map_change(struct shared_map *map,
                      const struct cluster_edit *edits, size_t count);

/** registry_do(), which is repeated for a while if nobody answers, and says why it
 *  fails. A PUT may end with -ESTALE, which is not said, by its own earlier try. */
int shared_map_ask(struct shared_map *map, struct registry_op *op,
                   char **value_out);

#endif
