/* SPDX-License-Identifier: BSD-3-Clause */
#include "map/slices.h"

#include "base/rng.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>

static int compare_id(const void *key, const void *target)
{
    return *(const uint16_t *)key - ((const struct cluster_target *)target)->id;
}

const struct cluster_target *slices_target(const struct cluster *cluster,
                                           uint16_t id)
{
    if (cluster->nslice_targets == 0)
        return NULL;
    return bsearch(&id, cluster->slice_targets, cluster->nslice_targets,
                   sizeof(*cluster->slice_targets), compare_id);
}

bool slices_is_retired(const struct cluster *cluster, uint16_t id)
{
    return id >= SLICES_FIRST_ID && id <= cluster->coding.last_id &&
           cluster_target(cluster, id) == NULL;
}

bool slices_must_leave(const struct cluster *cluster, uint16_t id)
{
    const struct cluster_target *target = slices_target(cluster, id);

    return target != NULL ? target->slice_state >= SLICE_DRAINING
                          : slices_is_retired(cluster, id);
}

uint32_t slices_leaving(const struct cluster *cluster,
                        const struct ec_layout *layout)
{
    uint32_t set = 0;

    for (unsigned i = 0; i < ec_slice_count(layout); i++)
        if (slices_must_leave(cluster, layout->slices[i].target))
            set |= 1u << i;
    return set;
}

uint32_t slices_lost(const struct cluster *cluster,
                     const struct ec_layout *layout)
{
    uint32_t set = slices_leaving(cluster, layout);

    for (unsigned i = 0; set >> i != 0; i++) {
        const struct cluster_target *target =
            slices_target(cluster, layout->slices[i].target);

        if (target != NULL && target->slice_state != SLICE_LOST)
            set &= ~(1u << i);
    }
    return set;
}

const char *slices_state_name(enum slice_state state)
{
    static const char *const names[] = {"none", "new", "active", "draining",
                                        "lost"};

    return names[state];
}

/*
 * Placement.
 */

/* The slices of a file that have their places. */
struct placed {
    const uint16_t *ids;
    unsigned count;
    unsigned skipped; /* the index of one that does not count */
};

/* Count a file's slices on a target's host; UINT_MAX if the target has one. */
static unsigned count_neighbours(const struct cluster *cluster,
                                 const struct placed *placed,
                                 const struct cluster_target *target)
{
    unsigned count = 0;

    for (unsigned i = 0; i < placed->count; i++) {
        const struct cluster_target *other =
            i != placed->skipped ? slices_target(cluster, placed->ids[i])
                                 : NULL;

        if (other == target)
            return UINT_MAX;
        count += other != NULL && other->slice_state == SLICE_ACTIVE &&
                 other->host == target->host;
    }
    return count;
}

/* Return a target's free MiB beyond the slice, plus 1; 0 if it takes none. */
static uint64_t weight_of(const struct slices_choice *choice, unsigned index)
{
    const struct cluster_target *target =
        &choice->cluster->slice_targets[index];

    if (target->slice_state != SLICE_ACTIVE || target->server->is_leaving)
        return 0;
    if (choice->free_bytes == NULL)
        return 1;
    return choice->free_bytes[index] > choice->slice_bytes
               ? ((choice->free_bytes[index] - choice->slice_bytes) >> 20) + 1
               : 0;
}

/*
 * Draw a target, weighted by free room, from the hosts with the fewest of the
 * file's slices (reservoir sampling). @return that count; UINT_MAX: no target.
 */
static unsigned draw(const struct slices_choice *choice,
                     const struct placed *placed, struct rng *rng,
                     uint16_t *id_out)
{
    const struct cluster *cluster = choice->cluster;
    unsigned fewest = UINT_MAX;
    uint64_t sum = 0;

    for (unsigned i = 0; i < cluster->nslice_targets; i++) {
        const struct cluster_target *target = &cluster->slice_targets[i];
        uint64_t weight = weight_of(choice, i);
        unsigned neighbours =
            weight != 0 ? count_neighbours(cluster, placed, target) : UINT_MAX;

        if (neighbours == UINT_MAX || neighbours > fewest)
            continue;
        sum = neighbours < fewest ? weight : sum + weight;
        fewest = neighbours;
        if (rng_below(rng, sum) < weight)
            *id_out = target->id;
    }
    return fewest;
}

int slices_place(const struct slices_choice *choice, unsigned count,
                 uint16_t *ids_out)
{
    struct placed placed = {.ids = ids_out, .skipped = UINT_MAX};
    struct rng rng;

    rng_init(&rng, choice->seed);
    for (; placed.count < count; placed.count++)
        if (draw(choice, &placed, &rng, &ids_out[placed.count]) >=
            choice->cluster->coding.per_host)
            return -ENOSPC;
    return 0;
}

int slices_place_one(const struct slices_choice *choice, const uint16_t *ids,
                     unsigned count, unsigned index, uint16_t *id_out)
{
    const struct placed placed = {ids, count, index};
    struct rng rng;

    rng_init(&rng, choice->seed);
    return draw(choice, &placed, &rng, id_out) != UINT_MAX ? 0 : -ENOSPC;
}

/*
 * The width.
 */

struct cluster_coding slices_choose_width(unsigned hosts, unsigned pairs,
                                          unsigned data_slices)
{
    unsigned width = data_slices + SLICES_PARITY;

    if (data_slices == 0) {
        width = hosts >= SLICES_HOSTS_ENOUGH ? hosts : hosts + pairs;
        if (width > SLICES_DATA_USUAL + SLICES_PARITY)
            width = SLICES_DATA_USUAL + SLICES_PARITY;
    }
    if (width < SLICES_DATA_MIN + SLICES_PARITY || width > hosts + pairs)
        return (struct cluster_coding){0};
    return (struct cluster_coding){.data_slices = width - SLICES_PARITY,
                                   .per_host = width <= hosts ? 1 : 2};
}
