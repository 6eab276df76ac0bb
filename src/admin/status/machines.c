/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/machines.h"

#include <string.h>
#include <unistd.h>

#include "base/format.h"
#include "registry/etcd_admin.h"
#include "registry/http.h"
#include "admin/placement/survey.h"
#include "admin/status/look.h"

#define CLOCK_NS NS_PER_SEC /* clocks may differ so much */
#define MEMBER_MS 1000
#define ROLL_CALL_NS (3 * NS_PER_SEC)
#define NAMES_MAX 512

static uint64_t offset_ns(uint64_t there_ns, struct wall_span asked)
{
    if (there_ns != 0 && there_ns < asked.first_ns)
        return asked.first_ns - there_ns;
    return there_ns > asked.last_ns ? there_ns - asked.last_ns : 0;
}

void machines_check_clocks(const struct health_target *targets, size_t count,
                           struct wall_span asked, struct troubles *troubles)
{
    const char *server = NULL;
    uint64_t most_ns = CLOCK_NS;

    for (size_t i = 0; i < count; i++) {
        uint64_t apart_ns =
            offset_ns(look_value(targets[i].answer, "clock_ns"), asked);

        if (apart_ns > most_ns) {
            most_ns = apart_ns;
            server = targets[i].where.server;
        }
    }
    if (server == NULL)
        return;
    troubles_report(
        troubles, false,
        "run NTP on all hosts; capstan check compares every server's clock",
        "the clocks of server %.100s and of this host are %.0f s apart", server,
        (double)most_ns / NS_PER_SEC);
}

bool machines_is_etcd_hidden(const struct capstan_session *session)
{
    struct cluster *map = shared_map_of_session(session);
    bool is_hidden =
        map != nullptr && map->deployment.cluster != 0 && map->etcd_count > 0 &&
        strstr(map->etcd[0], HTTP_SECURE) != nullptr &&
        !http_has_own_certificates(capstan_session_secret(session));

    cluster_destroy(&map);
    return is_hidden;
}

void machines_check_members(const struct capstan_session *session,
                            struct troubles *troubles)
{
    char names[NAMES_MAX] = "", text[ETCD_TEXT_MAX];
    size_t count = 0, silent = 0;
    struct etcd_member member = {.secret = capstan_session_secret(session)};
    bool is_open;

    if (machines_is_etcd_hidden(session))
        return;
    for (; (member.place = capstan_session_etcd(session, count)) != NULL;
         count++)
        if (etcd_look(member, MEMBER_MS, &is_open, text) != 0) {
            format_item(names, NAMES_MAX, member.place);
            silent++;
        }
    if (silent == 0)
        return;
    troubles_report(
        troubles, false,
        "start etcd there, since takeovers and moves need more than half; "
        "see \"A lost member of etcd\" in doc/operations.md",
        "etcd: %zu of %zu members do not serve this host: %s", silent, count,
        names);
}

static bool is_spare(const struct cluster_server *server)
{
    return cluster_entry(server, 0) == NULL;
}

static bool may_call_roll(const struct cluster *map)
{
    bool has_spare = false;

    for (unsigned i = 0; i < map->servers_count; i++)
        has_spare |= is_spare(&map->servers[i]);
    return has_spare && map->etcd_count > 0 &&
           (map->auth.secret == NULL || access(map->auth.secret, R_OK) == 0);
}

static void find_silent_spares(const struct cluster *cluster,
                               char names[NAMES_MAX])
{
    struct placement_plan plan = {0};
    struct shared_map map;
    int rc = shared_map_open_by(&map, cluster);

    map.is_quiet = true;
    if (rc == 0)
        rc = shared_map_get(&map, "", &map.cluster);
    if (rc == 0 && map.cluster != NULL &&
        survey_take(&map, NULL, ROLL_CALL_NS, &plan) == 0)
        for (unsigned i = 0; i < map.cluster->servers_count; i++)
            if (is_spare(&map.cluster->servers[i]) &&
                !plan.servers[i].has_answered)
                format_item(names, NAMES_MAX, map.cluster->servers[i].name);
    plan_fini(&plan);
    shared_map_close(&map);
}

void machines_check_spares(struct capstan_session *session,
                           struct troubles *troubles)
{
    struct cluster *map = shared_map_of_session(session);
    char names[NAMES_MAX] = "";

    if (map != NULL && may_call_roll(map))
        find_silent_spares(map, names);
    cluster_destroy(&map);
    if (names[0] == '\0')
        return;
    troubles_report(
        troubles, false,
        "start them, or take them away by capstan server remove; balance "
        "needs all servers",
        "servers without copies do not answer: %s", names);
}
