/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/fills/fill_progress.h"

#include "base/clock.h"

#include <stddef.h>

#define MARK_NS (2 * NS_PER_SEC) /* between looks at the speed */

/* The first shard from this one on that has lanes to be filled. */
static unsigned shard_from(const struct survey *survey, unsigned shard)
{
    return lanes_next(&survey->lanes, shard * LANES_IN_SHARD) / LANES_IN_SHARD;
}

void survey_start(struct survey *survey, struct obj_store *objects,
                  const struct lane_set *lanes, uint64_t now)
{
    survey->objects = objects;
    survey->lanes = *lanes;
    survey->shard = shard_from(survey, 0);
    survey->ninos = survey->next = 0;
    survey->is_last_page = false;
    survey->is_stale = survey->is_asking;
    survey->found = survey->mark_filled = survey->rate = 0;
    survey->mark_ns = now;
}

void survey_stop(struct survey *survey)
{
    survey->objects = NULL;
}

static void looked(struct obj_io *io)
{
    struct survey *survey =
        (struct survey *)((char *)io - offsetof(struct survey, io));

    survey->is_asking = false;
    if (!survey->is_stale && io->result >= 0)
        survey->found += io->size_out;
    survey->is_stale = false;
}

static void look(struct survey *survey, uint64_t ino)
{
    survey->io = (struct obj_io){
        .verb = OBJ_STAT, .ino = ino, .is_size_only = true, .done = looked};
    survey->is_asking = true;
    obj_submit(survey->objects, &survey->io);
}

static void next_page(struct survey *survey)
{
    uint64_t after = survey->ninos > 0 ? survey->inos[survey->ninos - 1] : 0;

    if (survey->is_last_page) {
        survey->shard = shard_from(survey, survey->shard + 1);
        after = 0;
    }
    survey->ninos = survey->next = 0;
    survey->is_last_page = true;
    if (survey->shard < OBJ_SHARDS &&
        obj_list(survey->objects, survey->shard, false, after, survey->inos,
                 PROTO_COPY_INOS_MAX, &survey->ninos) == 0)
        survey->is_last_page = survey->ninos < PROTO_COPY_INOS_MAX;
}

/* Half of it is what was, so that one slow object does not count for all. */
static void mark(struct survey *survey, uint64_t filled, uint64_t now)
{
    uint64_t ms = (now - survey->mark_ns) / NS_PER_MS;
    uint64_t rate = (filled - survey->mark_filled) * 1000 / ms;

    survey->rate = survey->rate == 0 ? rate : (survey->rate + rate) / 2;
    survey->mark_ns = now;
    survey->mark_filled = filled;
}

int survey_poll(struct survey *survey, uint64_t filled, uint64_t now)
{
    uint64_t ino;

    if (survey->objects == NULL)
        return 0;
    if (now >= survey->mark_ns + MARK_NS)
        mark(survey, filled, now);
    if (survey->is_asking || survey->shard == OBJ_SHARDS)
        return 0;
    while (survey->next < survey->ninos) {
        ino = survey->inos[survey->next++];
        if (lane_has(&survey->lanes, lane_of(ino))) {
            look(survey, ino);
            return 1;
        }
    }
    do
        next_page(survey);
    while (survey->ninos == 0 && survey->shard < OBJ_SHARDS);
    return 1;
}

uint64_t survey_left(const struct survey *survey, uint64_t filled)
{
    uint64_t all = survey->found;

    if (survey->shard > 0)
        all = all / survey->shard * OBJ_SHARDS;
    return all > filled ? all - filled : 0;
}
