/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/fills/fill_progress.h"

#include "base/clock.h"
#include "base/container.h"

#define MARK_NS (2 * NS_PER_SEC) /* between looks at the speed */

/* The first shard from this one on that has lanes to be filled. */
static unsigned shard_from(const struct fill_progress *progress, unsigned shard)
{
    return dirty_map_next(&progress->lanes, shard * LANES_IN_SHARD) /
           LANES_IN_SHARD;
}

void fill_progress_start(struct fill_progress *progress,
                         struct obj_store *objects,
                         const struct dirty_map *lanes, uint64_t now)
{
    progress->objects = objects;
    progress->lanes = *lanes;
    progress->shard = shard_from(progress, 0);
    progress->ninos = progress->next = 0;
    progress->is_last_page = false;
    progress->is_stale = progress->is_asking;
    progress->found = progress->mark_filled = progress->rate = 0;
    progress->mark_ns = now;
}

void fill_progress_stop(struct fill_progress *progress)
{
    progress->objects = NULL;
}

static void looked(struct obj_io *io)
{
    struct fill_progress *progress = CONTAINER_OF(io, struct fill_progress, io);

    progress->is_asking = false;
    if (!progress->is_stale && io->result >= 0)
        progress->found += io->size_out;
    progress->is_stale = false;
}

static void look(struct fill_progress *progress, uint64_t ino)
{
    progress->io = (struct obj_io){
        .verb = OBJ_STAT, .ino = ino, .is_size_only = true, .done = looked};
    progress->is_asking = true;
    obj_submit(progress->objects, &progress->io);
}

static void next_page(struct fill_progress *progress)
{
    uint64_t after =
        progress->ninos > 0 ? progress->inos[progress->ninos - 1] : 0;

    if (progress->is_last_page) {
        progress->shard = shard_from(progress, progress->shard + 1);
        after = 0;
    }
    progress->ninos = progress->next = 0;
    progress->is_last_page = true;
    if (progress->shard < OBJ_SHARDS &&
        obj_list(progress->objects, progress->shard, false, after,
                 progress->inos, PROTO_COPY_INOS_MAX, &progress->ninos) == 0)
        progress->is_last_page = progress->ninos < PROTO_COPY_INOS_MAX;
}

/*
 * Sample the rate, and average it with the old one to smooth out slow objects.
 */
static void mark(struct fill_progress *progress, uint64_t filled, uint64_t now)
{
    uint64_t ms = (now - progress->mark_ns) / NS_PER_MS;
    uint64_t rate = (filled - progress->mark_filled) * 1000 / ms;

    progress->rate = progress->rate == 0 ? rate : (progress->rate + rate) / 2;
    progress->mark_ns = now;
    progress->mark_filled = filled;
}

int fill_progress_poll(struct fill_progress *progress, uint64_t filled,
                       uint64_t now)
{
    uint64_t ino;

    if (progress->objects == NULL)
        return 0;
    if (now >= progress->mark_ns + MARK_NS)
        mark(progress, filled, now);
    if (progress->is_asking || progress->shard == OBJ_SHARDS)
        return 0;
    while (progress->next < progress->ninos) {
        ino = progress->inos[progress->next++];
        if (dirty_map_has(&progress->lanes, lane_of(ino))) {
            look(progress, ino);
            return 1;
        }
    }
    do
        next_page(progress);
    while (progress->ninos == 0 && progress->shard < OBJ_SHARDS);
    return 1;
}

uint64_t fill_progress_left(const struct fill_progress *progress,
                            uint64_t filled)
{
    uint64_t all = progress->found;

    if (progress->shard > 0)
        all = all / progress->shard * OBJ_SHARDS;
    return all > filled ? all - filled : 0;
}
