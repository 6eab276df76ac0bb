/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/placement/survey.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/cluster.h>
#include <capstan/trash.h>

#include "base/thread.h"
#include "console/tool.h"

#define PAUSE_NS 100000000

/* Ask all servers for new reports, by raising a key's version in etcd. Another
 * command's request will do, if it came after we read the key. */
static int call(struct shared_map *map, uint64_t *call_out)
{
    struct registry_op op = {.verb = REGISTRY_LOOK, .key = REPORT_CALL};
    int rc = shared_map_ask(map, &op, NULL);

    op = (struct registry_op){.verb = REGISTRY_PUT,
                              .key = REPORT_CALL,
                              .value = "?",
                              .len = 1,
                              .version = op.found.version};
    if (rc == 0)
        rc = shared_map_ask(map, &op, NULL);
    *call_out = op.found.version;
    return rc == 0 || rc == -ESTALE ? 0 : -1;
}

static int listen_to(struct shared_map *map, struct placement_plan *plan,
                     unsigned server, uint64_t called)
{
    char key[REPORT_KEY_MAX], *value = NULL;
    struct registry_op op = {.verb = REGISTRY_GET, .key = key};
    struct report_place place;
    struct report report;
    const char *rest;

    report_key(plan->cluster->servers[server].name, key);
    if (shared_map_ask(map, &op, &value) != 0)
        return -1;
    rest = value != NULL ? report_parse(value, &report) : NULL;
    if (rest != NULL && report.call >= called &&
        report.version >= plan->cluster->version) {
        plan->servers[server].has_answered = true;
        plan->servers[server].is_tidy = report.is_tidy;
        plan_take_host(plan, server, report_host(value));
        while ((rest = report_parse_place(rest, &place)) != NULL)
            plan_take(plan, server, &place);
    }
    free(value);
    return 0;
}

/* Collect the reports that have arrived.
 * @return 0; 1: a server is still awaited; -1. */
static int listen_to_all(struct shared_map *map, struct placement_plan *plan,
                         uint64_t called, bool with_leaving)
{
    int rc = 0;

    for (unsigned i = 0; i < plan->cluster->servers_count; i++) {
        const struct plan_server *server = &plan->servers[i];

        if (!server->has_answered && listen_to(map, plan, i, called) != 0)
            return -1;
        rc |= !server->has_answered &&
              (with_leaving ||
               !(server->is_leaving || plan->cluster->servers[i].is_leaving));
    }
    return rc;
}

int survey_take(struct shared_map *map, const char *const *leaves,
                uint64_t wait_ns, struct placement_plan *plan)
{
    const struct cluster *cluster = map->cluster;
    uint64_t start_ns = tool_now_ns(), called, past_ns = 0;
    int rc = 1;

    plan_fini(plan);
    if (plan_init(plan, cluster) != 0)
        return tool_fail("plan", "out of memory");
    cluster_hosts(cluster, plan->hosts);
    for (; leaves != NULL && *leaves != NULL; leaves++) {
        const struct cluster_server *server = cluster_server(cluster, *leaves);

        if (server != NULL)
            plan->servers[server - cluster->servers].is_leaving = true;
    }
    if (call(map, &called) != 0)
        return -1;
    while (rc > 0 && past_ns < wait_ns && !tool_interrupted()) {
        thread_sleep(PAUSE_NS);
        past_ns = tool_now_ns() - start_ns;
        rc = listen_to_all(map, plan, called, past_ns < SURVEY_NS);
    }
    plan_settle(plan);
    return rc < 0 || tool_interrupted() ? -1 : 0;
}

bool survey_finds(struct shared_map *map, struct placement_plan *plan,
                  const char *name)
{
    const struct cluster_server *server;

    if (plan->cluster == NULL)
        survey_take(map, NULL, SURVEY_NS, plan);
    server = plan->servers != NULL ? cluster_server(plan->cluster, name) : NULL;
    return server != NULL &&
           plan->servers[server - plan->cluster->servers].has_answered;
}

uint64_t survey_trash(struct capstan_session *session)
{
    struct capstan_counter counters[CAPSTAN_COUNTERS_MAX];
    struct capstan_target target;
    uint64_t bytes = 0, seconds = 0;

    if (capstan_trash_get(session, &seconds) != 0 || seconds == 0)
        return 0;
    for (size_t i = 0; i < capstan_target_count(session); i++) {
        size_t count = 0;

        capstan_target_info(session, i, &target);
        if (capstan_target_counters(session, target.id, counters,
                                    CAPSTAN_COUNTERS_MAX, &count) != 0)
            continue;
        for (size_t k = 0; k < count; k++)
            if (strcmp(counters[k].name, "trash_bytes") == 0)
                bytes += counters[k].value;
    }
    return bytes;
}

struct plan_server survey_one(struct shared_map *map,
                              const struct cluster_server *server)
{
    unsigned index = (unsigned)(server - map->cluster->servers);
    uint64_t until_ns = tool_now_ns() + SURVEY_NS, called;
    struct plan_server said = {0};
    struct placement_plan plan;
    int rc = plan_init(&plan, map->cluster) == 0 ? call(map, &called) : -1;

    while (rc == 0 && !said.has_answered && tool_now_ns() < until_ns &&
           !tool_interrupted()) {
        thread_sleep(PAUSE_NS);
        rc = listen_to(map, &plan, index, called);
        said = plan.servers[index];
    }
    plan_fini(&plan);
    return said;
}
