/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/misplaced.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <capstan/map.h>

#include "map/stored.h"
#include "admin/status/copies.h"

/* True if a directory belongs to another server's copy of this target. Hosts
 * have the same paths, and may have one target at the same one. */
static bool is_other_copy(const struct capstan_copies *all,
                          const struct capstan_copy *copy,
                          const struct stored_owner *owner)
{
    for (size_t i = 0; i < all->count; i++)
        if (all->copies[i].copy == owner->copy &&
            strcmp(all->copies[i].server, owner->server) == 0)
            return strcmp(copy->server, owner->server) != 0;
    return false;
}

static void look_at_copy(uint64_t cluster, const struct capstan_copies *all,
                         struct capstan_copy *copy)
{
    struct stored_owner owner;
    char whose[100] = "";

    stored_owner(copy->directory, &owner);
    if (owner.cluster == 0 ||
        (owner.cluster == cluster && owner.target == all->target &&
         !is_other_copy(all, copy, &owner)))
        return;
    if (owner.cluster != cluster)
        snprintf(whose, sizeof(whose), " of cluster %" PRIx64, owner.cluster);
    else if (owner.server[0] != '\0')
        snprintf(whose, sizeof(whose), " of server %.64s", owner.server);
    snprintf(copy->error, sizeof(copy->error),
             "server %.64s" COPIES_MISPLACED "%.250s belongs to target %u%s",
             copy->server, copy->directory, owner.target, whose);
}

void misplaced_find(const struct capstan_session *session,
                    const struct capstan_answer *answers,
                    struct capstan_copies *list, size_t count)
{
    for (size_t i = 0; i < count; i++)
        for (size_t j = 0; j < list[i].count; j++) {
            struct capstan_copy *copy = &list[i].copies[j];
            int rc = list[i].count > 1 ? copy->rc : answers[i].rc;

            /* A name that was not found is not waited for again. */
            if (rc != 0 && rc != -ENXIO && cluster_is_own_node(copy->node))
                look_at_copy(capstan_session_cluster_id(session), &list[i],
                             copy);
        }
}
