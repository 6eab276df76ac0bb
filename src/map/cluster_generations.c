/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Generations decide which targets get a directory's names and a new file's
 * stripes.
 *
 * Names never move. So each time that targets are added a generation begins,
 * with a range of targets of its own. A directory keeps the range of the
 * generation that its number tells; new stripes go to the last range.
 */
#include "map/cluster_raw.h"

#include "base/placement.h"
#include "map/cluster.h"

#include <stdio.h>

/* Return the index of an existing target in the list of all. */
static unsigned index_of(const struct cluster *cluster, uint16_t id)
{
    unsigned at = 0;

    while (cluster->target_ids[at] != id)
        at++;
    return at;
}

static bool parse_range(const struct cluster *cluster, const char *text,
                        struct members_range *range_out)
{
    unsigned first, last;
    int end = 0;

    if (sscanf(text, "%5u-%5u%n", &first, &last, &end) != 2 ||
        text[end] != '\0' || first > last || last > UINT16_MAX)
        return false;
    *range_out = (struct members_range){(uint16_t)first, (uint16_t)last};
    return cluster_target(cluster, range_out->first) != NULL &&
           cluster_target(cluster, range_out->last) != NULL;
}

/* Check range `nth` of `count`. @return a text of its fault, or NULL. */
static const char *check_range(const struct cluster *cluster,
                               const struct members_range *ranges, unsigned nth,
                               unsigned count)
{
    if (nth == 0 && ranges[0].first != cluster->target_ids[0])
        return "does not begin with the first target";
    if (nth > 0 && ranges[nth].last < ranges[nth - 1].last)
        return "ends before the range above it";
    if (nth + 1 == count &&
        ranges[nth].last != cluster->target_ids[cluster->ntargets - 1])
        return "does not end with the last target; `capstan target add` adds "
               "targets";
    return NULL;
}

int cluster_check_generations(const struct cluster_source *source,
                              struct cluster *cluster)
{
    const struct raw_cluster *raw = cluster->raw;
    unsigned count = raw->generations_count;
    struct members_range ranges[GENERATIONS_MAX] = {
        {cluster->target_ids[0], cluster->target_ids[cluster->ntargets - 1]}};
    char path[CLUSTER_PATH_MAX];

    if (count > GENERATIONS_MAX)
        return cluster_refuse(source, "generations", "more than %u",
                              GENERATIONS_MAX);
    for (unsigned i = 0; i < count; i++) {
        const char *why = parse_range(cluster, raw->generations[i], &ranges[i])
                              ? check_range(cluster, ranges, i, count)
                              : "is not FIRST-LAST of targets that there are";

        snprintf(path, sizeof(path), "generations[%u]", i);
        if (why != NULL)
            return cluster_refuse(source, path, "'%.64s' %s",
                                  raw->generations[i], why);
    }
    count += count == 0;
    members_set_ranges(&cluster->members, ranges, count);
    for (unsigned i = 0; i < count; i++) {
        unsigned at = index_of(cluster, ranges[i].first);

        cluster->generations[i] = (struct cluster_generation){
            &cluster->target_ids[at],
            index_of(cluster, ranges[i].last) + 1 - at};
    }
    return 0;
}

static const struct cluster_generation *newest(const struct cluster *cluster)
{
    return &cluster->generations[members_generation(&cluster->members)];
}

/*
 * Return a directory's generation, from its inode number. A number beyond the
 * newest generation counts as that one; no further one can be added then.
 */
static const struct cluster_generation *of_dir(const struct cluster *cluster,
                                               uint64_t dir)
{
    unsigned generation = ino_generation(dir);

    return generation < members_generation(&cluster->members)
               ? &cluster->generations[generation]
               : newest(cluster);
}

struct fanout cluster_fanout(const struct cluster *cluster, uint64_t dir)
{
    const struct cluster_generation *generation = of_dir(cluster, dir);

    return placement_fanout(dir, generation->ids, generation->count);
}

uint16_t cluster_owner(const struct cluster *cluster, uint64_t parent,
                       const char *text, size_t len)
{
    const struct cluster_generation *generation = of_dir(cluster, parent);

    return placement_owner(parent, text, len, generation->ids,
                           generation->count);
}

bool cluster_is_closed(const struct cluster *cluster, uint16_t id)
{
    return id < newest(cluster)->ids[0];
}

unsigned cluster_columns(const struct cluster *cluster, uint16_t owner,
                         unsigned width, uint16_t *columns_out)
{
    const struct cluster_generation *open = newest(cluster);
    unsigned is_closed = cluster_is_closed(cluster, owner);

    if (width > open->count + is_closed)
        width = open->count + is_closed;
    columns_out[0] = owner;
    if (width > is_closed)
        placement_columns(is_closed ? open->ids[owner % open->count] : owner,
                          open->ids, open->count, width - is_closed,
                          columns_out + is_closed);
    return width;
}
