/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps a node's cache (base/node_cache.h): a child copies the job's imports into it
 * while the node reads them and all of them fit, and the room goes back when the
 * scratch gets short.
 *
 * Units    bytes, nanoseconds.
 * Threads  one.
 * Failure  silent: without the cache, the servers answer.
 */
#ifndef CAPSTAN_AGENTS_JOB_CACHE_FILLER_H
#define CAPSTAN_AGENTS_JOB_CACHE_FILLER_H

#include <stdint.h>
#include <sys/types.h>

struct services;

struct cache_filler {
    const struct services *services;
    struct node_cache *cache; /* NULL: the node has none */
    uint64_t reserve_bytes;   /* that the cache leaves free */
    pid_t pid;                /* 0: no child runs */
    uint64_t started_ns; /* of the last child; 0: none since the last cut */
};

/** Make an empty cache, if the node has a server and movers of its own job's.
 *  Sessions that open later use it. @param services  borrowed. */
void cache_filler_start(struct cache_filler *filler,
                        const struct services *services);

/** Start the child, or give the room back. Call it several times a second. */
void cache_filler_tend(struct cache_filler *filler);

/** End the child, and remove the cache. */
void cache_filler_stop(struct cache_filler *filler);

#endif
