/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Chooses the cluster map that a server uses. There are three: its cluster
 * file, the one that it has stored (map/stored.h), and the key `map` of the
 * registry, which exists once a command or a raised `version` has changed the
 * map.
 *
 * - Of the stored one and the registry's, the higher version counts; of one
 *   version, the registry's. An emptied registry gets the stored one.
 * - A file with a still higher version counts, and is published, if it keeps
 *   every copy where it is. Else it is refused, and the server goes on without.
 * - A map must have the list of targets that the cluster's stores have. Unless
 * the registry's shows that, a server publishes its own only after the running
 *   targets have confirmed the list (members_probe.h). It then also replaces a
 *   map with another list, whatever its version. For a stored map and an empty
 *   registry it is enough that no running target refuses the list.
 * - A server does not start if its file protects the cluster better than the map
 *   that counts, or if etcd wants a password and the map has no secret.
 * - A new cluster does not start without `auth` (unset_auth.h).
 * - Copies that are older than the cluster's last restore are not served.
 *
 * A server that began without etcd watches its cluster file instead: a higher
 * version that names an etcd counts as soon as that etcd answers.
 *
 * Threads  one at a time; a call blocks for some seconds at most.
 * Failure  said at each call.
 */
#ifndef CAPSTAN_SERVER_MAP_H
#define CAPSTAN_SERVER_MAP_H

#include "server/process/target_threads.h"

struct map {
    struct host *host;
    struct registry *registry;     /* NULL: the cluster has none */
    const char *file;              /* what the cluster file is called */
    uint64_t file_ns;              /* its time, when it last named no etcd */
    uint64_t checked_ns;           /* its time, when it was compared with */
    const struct cluster *checked; /* this map */
    uint64_t seen;                 /* the key's version in the registry */
    bool is_running;               /* the targets are open */
    bool is_silent;                /* it did not answer last */
    bool is_proposal; /* ours is the file's, and the registry has not had it */
    bool
        adds_targets; /* to the stored one: once the stores have opened with these,
                          no earlier map can start them */
    unsigned patience; /* looks in which others may publish before a proposal
                          that no stored map vouches for */
    bool is_confirmed; /* our list of targets is the cluster's */
    bool is_disputed;  /* the map there has another list */
    bool is_refusal_told;
    bool is_superseded; /* the cluster was restored, but not this server */
    uint64_t space_ns;  /* when to ask again whether etcd has space */
    uint64_t entry_ns;  /* when to look at the entry for new hosts again */
};

/**
 * Choose the map at the start: replace the host's, which is its file's, by the
 * valid one, and read the secret.
 * @return 0, or an error (logged) if the server cannot start.
 */
int map_open(struct map *map, struct host *host, const char *file);
void map_close(struct map *map);

/**
 * Check for a map that replaces the host's.
 *
 * @param next_out  set to that map, which the caller owns, or to NULL.
 * @return 0; -EINVAL: that map does not fit this cluster or is malformed, or
 *         running targets refuse ours (logged once); or the registry's error
 *         (logged once).
 */
int map_look(struct map *map, struct cluster **next_out);

/**
 * Record in the host whether the cluster file has settings that are ignored.
 */
void map_check_file(struct map *map);

/** Publish the entry by which `capstan join` finds the cluster
 *  (registry/entry.h), at most once a minute. map_look() repeats it. */
void map_offer_entry(struct map *map);

/** Save the map in the server's directories, unless it may yet be refused. */
void map_store(const struct map *map);

#endif
