/* SPDX-License-Identifier: BSD-3-Clause */
#include "tools/copies/copy_status.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <capstan/cluster.h>

#include "tools/tool.h"

/* Fill in the state of a target's only copy: if it answers, it is the primary
 * and in sync. */
static void look_alone(struct capstan_session *session, struct scene *scene,
                       int rc)
{
    struct capstan_copy *copy = &scene->copies[0];

    *copy = (struct capstan_copy){.copy = scene->places[0].copy,
                                  .server = scene->places[0].server,
                                  .directory = scene->places[0].directory,
                                  .rc = rc,
                                  .state = rc == 0 ? CAPSTAN_COPY_SERVES
                                                   : CAPSTAN_COPY_AWAY,
                                  .leads = rc == 0,
                                  .is_synced = rc == 0};
    if (rc != 0)
        snprintf(copy->error, sizeof(copy->error), "%s",
                 capstan_session_error(session));
    scene->count = 1;
}

/* Read the target's counters, for `lacking`.
 * @return as capstan_target_counters(). */
static int look_counters(struct capstan_session *session, struct scene *scene)
{
    struct capstan_counter counters[CAPSTAN_COUNTERS_MAX];
    size_t count = 0;
    int rc = capstan_target_counters(session, scene->target, counters,
                                     CAPSTAN_COUNTERS_MAX, &count);

    for (size_t i = 0; rc == 0 && i < count; i++)
        if (strcmp(counters[i].name, "copies_lacking") == 0)
            scene->lacking = (unsigned)counters[i].value;
    return rc;
}

int scene_look(struct capstan_session *session, uint16_t target,
               struct scene *scene)
{
    size_t n = capstan_copy_count(session, target);
    int rc;

    *scene = (struct scene){.target = target};
    for (size_t i = 0; i < n; i++)
        capstan_copy_place(session, target, i, &scene->places[i]);
    if (n == 1)
        look_alone(session, scene, look_counters(session, scene));
    rc = n == 1 ? 0
                : capstan_target_copies(session, target, scene->copies,
                                        &scene->count);
    if (rc != 0) {
        tool_session_error(session, "target");
        return -1;
    }
    for (size_t i = 0; i < scene->count; i++) {
        scene->nsynced += scene_is_synced(&scene->copies[i]);
        if (scene->copies[i].rc == 0 && scene->copies[i].leads)
            scene->leader = &scene->copies[i];
    }
    if (n > 1 && scene->nsynced < n && scene->leader != NULL)
        look_counters(session, scene);
    return 0;
}

const struct capstan_copy *scene_copy(const struct scene *scene, unsigned copy)
{
    for (size_t i = 0; i < scene->count; i++)
        if (scene->copies[i].copy == copy)
            return &scene->copies[i];
    return NULL;
}

const struct capstan_copy *scene_on(const struct scene *scene,
                                    const char *server)
{
    for (size_t i = 0; i < scene->count; i++)
        if (strcmp(scene->copies[i].server, server) == 0)
            return &scene->copies[i];
    return NULL;
}

const struct capstan_copy *scene_replacement(const struct scene *scene,
                                             unsigned copy)
{
    for (size_t i = 0; i < scene->count; i++)
        if (scene->places[i].replaces == copy)
            return scene_copy(scene, scene->places[i].copy);
    return NULL;
}
