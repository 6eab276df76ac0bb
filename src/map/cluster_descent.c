/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides which of two maps may follow the other. Commands drop a copy only
 * when another has its data. A hand-edited file gives no such guarantee, so it
 * must keep every copy where it is.
 */
#include "map/cluster.h"

#include <stdio.h>
#include <string.h>

/*
 * Versions of a restored cluster begin at the time of the restore in
 * nanoseconds, rounded down to seconds. Versions raised by hand stay far below.
 */
#define INCARNATION_STEP 1000000000u
#define INCARNATION_FIRST 1000000000u /* in 2001 */

uint64_t cluster_incarnation_of(uint64_t version)
{
    uint64_t seconds = version / INCARNATION_STEP;

    return seconds >= INCARNATION_FIRST ? seconds : 0;
}

uint64_t cluster_incarnation(const struct cluster *cluster)
{
    return cluster_incarnation_of(cluster->version);
}

uint64_t cluster_next_incarnation(const struct cluster *cluster,
                                  uint64_t now_sec)
{
    uint64_t last = cluster->version / INCARNATION_STEP;

    if (last < INCARNATION_FIRST)
        last = INCARNATION_FIRST;
    return (now_sec > last ? now_sec : last + 1) * INCARNATION_STEP;
}

static bool is_kept(const struct cluster_target *copy,
                    const struct cluster *next)
{
    const struct cluster_target *same =
        cluster_copy(next, copy->id, copy->copy);

    return same != NULL &&
           strcmp(same->server->name, copy->server->name) == 0 &&
           strcmp(same->directory, copy->directory) == 0;
}

bool cluster_keeps_copies(const struct cluster *before,
                          const struct cluster *next, char *text)
{
    const struct cluster_target *first = NULL, *copy;
    unsigned count = 0;
    int len;

    for (unsigned i = 0; i < before->ntargets; i++)
        for (copy = before->targets[i]; copy != NULL; copy = copy->next)
            if (!is_kept(copy, next) && count++ == 0)
                first = copy;
    for (unsigned i = 0; i < before->nslice_targets; i++)
        if (!is_kept(&before->slice_targets[i], next) && count++ == 0)
            first = &before->slice_targets[i];
    if (first == NULL && next->coding.last_id < before->coding.last_id) {
        snprintf(text, CLUSTER_TEXT_MAX, "it lacks the field erasure_coding");
        return false;
    }
    if (first == NULL)
        return true;
    len =
        snprintf(text, CLUSTER_TEXT_MAX,
                 "it lacks copy %u of target %u, in %.200s on server %.64s",
                 first->copy, first->id, first->directory, first->server->name);
    if (count > 1)
        snprintf(text + len, CLUSTER_TEXT_MAX - (size_t)len, ", and %u more",
                 count - 1);
    return false;
}

enum cluster_choice cluster_choose(const struct cluster *file,
                                   const struct cluster *known, char *text)
{
    if (known == NULL)
        return CLUSTER_FILE;
    if (file->version < known->version)
        return CLUSTER_KNOWN;
    /* Without etcd no command moves anything, and the file is all there is. */
    if (known->etcd_count == 0)
        return CLUSTER_FILE;
    if (file->version == known->version)
        return known->version > 0 ? CLUSTER_KNOWN : CLUSTER_FILE;
    /* Other targets: the stores and the running servers refuse it. */
    if (!members_is_same(&known->members, &file->members) &&
        !members_have_grown(&known->members, &file->members) &&
        !members_have_grown(&file->members, &known->members))
        return CLUSTER_FILE;
    return cluster_keeps_copies(known, file, text) ? CLUSTER_FILE
                                                   : CLUSTER_CONFLICT;
}
