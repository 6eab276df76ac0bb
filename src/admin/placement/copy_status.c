/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/placement/copy_status.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <capstan/cluster.h>

#include "base/mem.h"
#include "base/thread.h"
#include "console/tool.h"

constexpr uint64_t CATCH_UP_NS = 5 * NS_PER_SEC;
constexpr uint64_t LOOK_NS = 100 * NS_PER_MS;

/* Fill in the state of a target's only copy: if it answers, it is the primary
 * and in sync. */
static void look_alone(struct capstan_session *session,
                       struct copy_status *status, int rc)
{
    struct capstan_copy *copy = &status->copies[0];

    *copy = (struct capstan_copy){.copy = status->places[0].copy,
                                  .server = status->places[0].server,
                                  .directory = status->places[0].directory,
                                  .rc = rc,
                                  .state = rc == 0 ? CAPSTAN_COPY_SERVES
                                                   : CAPSTAN_COPY_AWAY,
                                  .leads = rc == 0,
                                  .is_synced = rc == 0};
    if (rc != 0)
        snprintf(copy->error, sizeof(copy->error), "%s",
                 capstan_session_error(session));
    status->count = 1;
}

/* Read the target's counters, for `lacking`.
 * @return as capstan_target_counters(). */
static int look_counters(struct capstan_session *session,
                         struct copy_status *status)
{
    struct capstan_counter counters[CAPSTAN_COUNTERS_MAX];
    size_t count = 0;
    int rc = capstan_target_counters(session, status->target, counters,
                                     CAPSTAN_COUNTERS_MAX, &count);

    for (size_t i = 0; rc == 0 && i < count; i++)
        if (strcmp(counters[i].name, "copies_lacking") == 0)
            status->lacking = (unsigned)counters[i].value;
    return rc;
}

int copy_status_ask(struct capstan_session *session, uint16_t target,
                    struct copy_status *status)
{
    size_t n = capstan_copy_count(session, target);
    int rc;

    *status = (struct copy_status){.target = target};
    for (size_t i = 0; i < n; i++)
        capstan_copy_place(session, target, i, &status->places[i]);
    if (n == 1)
        look_alone(session, status, look_counters(session, status));
    rc = n == 1 ? 0
                : capstan_target_copies(session, target, status->copies,
                                        &status->count);
    if (rc != 0)
        return tool_session_fail(session, "target");
    for (size_t i = 0; i < status->count; i++) {
        status->nsynced += copy_is_synced(&status->copies[i]);
        if (status->copies[i].rc == 0 && status->copies[i].leads)
            status->leader = &status->copies[i];
    }
    if (n > 1 && status->nsynced < n && status->leader != NULL)
        look_counters(session, status);
    return 0;
}

/* @return false if a copy may still catch up. */
static bool add_skipped(const struct capstan_copies *seen, bool may_wait,
                        struct skipped_copies *skipped)
{
    for (size_t i = 0; seen->count > 1 && i < seen->count; i++) {
        const struct capstan_copy *copy = &seen->copies[i];

        if (copy_is_synced(copy) || skipped->servers[copy->copy] != NULL)
            continue;
        if (may_wait && copy->state != CAPSTAN_COPY_AWAY)
            return false;
        skipped->servers[copy->copy] = copy->server;
    }
    return true;
}

int copy_status_add_skipped(struct capstan_session *session,
                            struct skipped_copies *list, size_t n)
{
    struct capstan_copies *seen = mem_calloc(n, sizeof(*seen));
    uint64_t until_ns = tool_now_ns() + CATCH_UP_NS;
    int rc = -ENOMEM;

    for (size_t i = 0; seen != NULL && i < n; i++)
        seen[i].target = list[i].target;
    while (seen != NULL &&
           (rc = capstan_cluster_copies(session, seen, n)) == 0) {
        bool may_wait = tool_now_ns() < until_ns, is_over = true;

        for (size_t i = 0; i < n; i++)
            is_over &= add_skipped(&seen[i], may_wait, &list[i]);
        if (is_over)
            break;
        thread_sleep(LOOK_NS);
    }
    free(seen);
    return rc;
}

const struct capstan_copy *copy_status_find(const struct copy_status *status,
                                            unsigned copy)
{
    for (size_t i = 0; i < status->count; i++)
        if (status->copies[i].copy == copy)
            return &status->copies[i];
    return NULL;
}

const struct capstan_copy *copy_status_on(const struct copy_status *status,
                                          const char *server)
{
    for (size_t i = 0; i < status->count; i++)
        if (strcmp(status->copies[i].server, server) == 0)
            return &status->copies[i];
    return NULL;
}

const struct capstan_copy *
copy_status_replacement(const struct copy_status *status, unsigned copy)
{
    for (size_t i = 0; i < status->count; i++)
        if (status->places[i].replaces == copy)
            return copy_status_find(status, status->places[i].copy);
    return NULL;
}
