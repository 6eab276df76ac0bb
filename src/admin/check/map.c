/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks that this host's file agrees with the map, and that the map's other
 * servers resolve.
 */
#include "admin/check/check.h"

#include <stdio.h>

#include "admin/placement/map.h"
#include "admin/status/ignored_file.h"

void check_map(struct check *check, struct capstan_session *session,
               const struct capstan_answer *answers)
{
    struct cluster *map = shared_map_of_session(session);
    struct trouble trouble;

    if (ignored_file_find(session, check->file, answers, check->targets,
                          &trouble))
        check_add(check, trouble.remedy, "%s", trouble.text);
    if (ignored_file_find_lost(session, check->file, answers, check->targets,
                               &trouble))
        snprintf(check->warning, sizeof(check->warning), "%.1000s -> %.1000s",
                 trouble.text, trouble.remedy);
    if (map != NULL)
        check_cards(check, session, map);
    for (unsigned i = 0; map != NULL && i < map->servers_count; i++) {
        struct check_server server = {.name = map->servers[i].name,
                                      .node = map->servers[i].node};

        if (map->servers[i].targets_count == 0)
            check_names(check, &server, 1, map->provider);
    }
    cluster_destroy(&map);
}
