/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each table gets a fixed part of the target's memory, within bounds. Sessions
 * and caches take their part only as they fill. capstan-server(8) documents the
 * same table.
 */
#include "server/limits.h"

#include "base/host_memory.h"
#include "base/rdma.h"

#include <string.h>

#define KIB ((uint64_t)1 << 10)
#define MIB ((uint64_t)1 << 20)
#define GIB ((uint64_t)1 << 30)

#define SESSION_BYTES (4 * KIB)
#define USER_BYTES (8 * KIB) /* more, for a session's user and groups */
#define UNIT_BYTES (3 * KIB) /* the sums of 1 MiB */
#define OBJECT_BYTES KIB
#define GRANT_BYTES 128   /* with a key of its own */
#define REMOVED_BYTES 256 /* a lease for each of three reasons: orphans.h */

static uint64_t within(uint64_t value, uint64_t least, uint64_t most)
{
    return value < least ? least : value > most ? most : value;
}

static void set(unsigned *limit, uint64_t value)
{
    if (*limit == 0)
        *limit = (unsigned)value;
}

/* Set each limit that is 0. Requests and buffers take their memory at once, so
 * they grow in steps. Over RDMA that memory is locked, and must stay within
 * RDMA_PIN_TARGET. */
void srv_limits_derive(struct srv_limits *limits, uint64_t memory,
                       const struct cluster *cluster)
{
    bool has_users = cluster->auth.kind == AUTH_MUNGE;
    bool has_rdma =
        cluster->rdma_provider != NULL || rdma_is_verbs(cluster->provider);
    uint64_t steps = has_rdma ? 1 : within(memory / (4 * GIB), 1, 4);
    uint64_t session = SESSION_BYTES + (has_users ? USER_BYTES : 0);

    set(&limits->requests_max, 256 * steps);
    set(&limits->buffers, 64 * steps);
    set(&limits->queue_depth, 128 * steps);
    set(&limits->listings_max, 16 * steps);
    set(&limits->whole_names,
        limits->part_names != 0 ? limits->part_names : 4096);
    set(&limits->part_names, 128);
    set(&limits->locks_max, 4096 * steps);
    set(&limits->sessions_max, within(memory / 4 / session, 1024, 1000000));
    set(&limits->removed_max,
        within(memory / 16 / REMOVED_BYTES, 65536, 1u << 22));
    set(&limits->grants_max,
        within(memory / 32 / GRANT_BYTES, 65536, 1u << 22));
    set(&limits->open_objects, within(memory / (256 * KIB), 4096, 15000));
    set(&limits->sums_units, within(memory / 8 / UNIT_BYTES, 8192, 1u << 22));
    set(&limits->sums_objects,
        within(memory / 16 / OBJECT_BYTES, 8192, 1u << 22));
    if (limits->replies_bytes == 0)
        limits->replies_bytes = within(memory / 16, 16 * MIB, GIB);
    if (limits->names_cache == 0)
        limits->names_cache = within(memory / 4, 16 * MIB, 64 * GIB);
}

uint64_t srv_default_memory(void)
{
    return host_memory_total() / 4;
}

/* Secondaries answer no reads, and a dataset is either coded or not. */
uint64_t srv_page_cache_share(const struct cluster_target *target)
{
    unsigned sharers = target->slice_state != SLICE_NONE
                           ? target->server->nslice_targets
                           : target->server->targets_count;

    return 4 * srv_default_memory() / (sharers > 0 ? sharers : 1);
}
