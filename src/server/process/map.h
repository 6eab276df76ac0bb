/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster map in the registry: the key `map` holds the text of the cluster
 * file once a command has changed it (`capstan target`). Until then there is no
 * such key, and the file counts.
 *
 * Of the text there and the one that a server has read the higher `version`
 * counts. So a file that was changed by hand gets a higher one, and the first
 * server that starts with it puts it there. If a command was faster and both
 * have one version, the text there counts.
 *
 * A map must have the list of targets that the cluster's stores have. Unless the
 * map in the registry shows that, a server publishes its own only after the
 * running targets have confirmed the list (members_probe.h). It then also
 * replaces a map with another list, whatever its version.
 *
 * A server that began without etcd watches its cluster file instead: a higher
 * version that names an etcd counts as soon as that etcd answers.
 *
 * Threads  one at a time; a call blocks for some seconds at most.
 * Failure  said at each call.
 */
#ifndef CAPSTAN_SERVER_MAP_H
#define CAPSTAN_SERVER_MAP_H

#include "auth/auth.h"
#include "map/cluster.h"
#include "registry/registry.h"

#include <stdbool.h>

struct map {
    struct registry *registry; /* NULL: the cluster has none */
    struct registry_config config;
    const char *file;          /* what the cluster file is called */
    uint64_t file_ns;          /* its time, when it last named no etcd */
    const struct auth_secret *secret; /* for other servers; or NULL */
    uint64_t seen;             /* the key's version in the registry */
    bool is_known;             /* it answered once */
    bool is_silent;            /* it did not answer last */
    bool is_confirmed;         /* our list of targets is the cluster's */
    bool is_disputed;          /* the map there has another list */
    bool is_refusal_told;
};

/** @param config  all that it points to is borrowed until map_close(), as
 *                 is secret.
 *  @return as registry_open(). */
int map_open(struct map *map, const struct registry_config *config,
             const char *file, const struct auth_secret *secret);
void map_close(struct map *map);

/**
 * Look for a newer map.
 *
 * @param cluster   the one that we have.
 * @param next_out  the newer one, which the caller owns; NULL: there is none.
 * @return 0; -EINVAL: there is one that does not fit this cluster, or is none
 * at all, or running targets refuse ours (logged once); or why the registry did not answer (logged once).
 */
int map_look(struct map *map, const struct cluster *cluster,
             struct cluster **next_out);

#endif
