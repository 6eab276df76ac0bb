/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sizes a target's tables, buffers and caches from its server's memory.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_LIMITS_H
#define CAPSTAN_SERVER_LIMITS_H

#include "map/cluster.h"

#include <stddef.h>
#include <stdint.h>

struct srv_limits {
    unsigned requests_max; /* served at once */
    unsigned sessions_max; /* clients that are connected */
    size_t replies_bytes;  /* kept for the others: rpc/replies.c */
    unsigned descriptors;  /* for peers, of the whole process; 0: any number */
    unsigned buffers;      /* for data */
    size_t buffer_size;    /* of each, a multiple of 4096; 0: by the device */
    unsigned queue_depth;  /* operations at the device */
    unsigned listings_max; /* directory pages being made */
    unsigned whole_names; /* at which a directory first splits, at the latest */
    unsigned part_names;  /* likewise for later parts, or files with data */
    unsigned locks_max;   /* byte ranges, held or waited for */
    unsigned removed_max; /* files without a name, of each kind that is kept */
    unsigned grants_max;  /* of mounts: mounts/grants.h */
    unsigned open_objects; /* obj.h: open_max */
    unsigned sums_units;   /* sums.h: units_max */
    unsigned sums_objects; /* sums.h: objects_max */
    size_t names_cache;    /* kv.h: cache_bytes */
};

/**
 * Derive the limits that are 0 from the target's memory.
 *
 * @param memory  the target's share; each limit has a least value, which holds
 *                for 0 too.
 */
void srv_limits_derive(struct srv_limits *limits, uint64_t memory,
                       const struct cluster *cluster);

/** A quarter of the machine's memory, or of the limit of our control group. */
uint64_t srv_default_memory(void);

/** Estimate how much of a target's data its server's page cache can hold. */
uint64_t srv_page_cache_share(const struct cluster_target *target);

#endif
