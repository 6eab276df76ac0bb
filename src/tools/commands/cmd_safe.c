/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan safe-to-stop: reports whether these servers can stop now, all at
 * once. With --handover their targets are first handed over to other servers.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include <capstan/cluster.h>
#include <capstan/map.h>

#include "base/thread.h"
#include "map/cluster.h"
#include "registry/etcd_admin.h"
#include "tools/commands/safe.h"
#include "admin/placement/map.h"
#include "admin/ec/health.h"
#include "console/json.h"
#include "console/options.h"
#include "admin/status/look.h"
#include "admin/status/safety.h"
#include "tools/commands/commands.h"

#define TIMEOUT_SEC_DEFAULT 30
#define ETCD_LOOK_MS 2000
#define HOST_MAX 256
#define SETTLE_NS 5000000000u
#define PAUSE_NS 20000000

struct question {
    struct capstan_session *session;
    struct safety_stop stop;
    struct capstan_copies *list;
    size_t count;
    struct safety_member *members;
    size_t nmembers;
    struct safety safety;
    bool is_etcd_full;
    size_t moved; /* targets that were handed over */
};

/*
 * Gathering the state.
 */

static int ask_copies(struct question *question)
{
    struct capstan_answer *answers;
    int rc;

    question->count = capstan_target_count(question->session);
    answers = look_create(question->session, question->count);
    if (answers == NULL)
        return -ENOMEM;
    rc = copies_ask(question->session, answers, question->count,
                    &question->list);
    for (size_t i = 0; rc == 0 && i < question->count; i++)
        question->is_etcd_full |= look_value(&answers[i], "etcd_full") != 0;
    free(answers);
    return rc;
}

/* True if an etcd member's host stops: a server there does, and none with
 * copies stays. */
static bool stops_with_host(const struct question *question,
                            const struct cluster *map, const char *place)
{
    char host[HOST_MAX];
    bool has_stopping = false;

    safety_member_host(place, host, sizeof(host));
    for (unsigned i = 0; i < question->stop.count; i++) {
        const struct cluster_server *server =
            cluster_server(map, question->stop.servers[i]);

        if (server == NULL || !cluster_is_same_node(host, server->node))
            continue;
        if (safety_keeps_node(&question->stop, question->list, question->count,
                              server->node))
            return false;
        has_stopping = true;
    }
    return has_stopping;
}

static int ask_etcd(struct question *question)
{
    char text[ETCD_TEXT_MAX];
    struct safety_member *member;
    const char *place;
    struct cluster *map;
    bool is_open;

    while (capstan_session_etcd(question->session, question->nmembers) != NULL)
        question->nmembers++;
    question->members =
        calloc(question->nmembers + 1, sizeof(*question->members));
    map = question->members != NULL ? shared_map_of_session(question->session)
                                    : NULL;
    if (map == NULL)
        return -ENOMEM;
    for (size_t i = 0; i < question->nmembers; i++) {
        const char *secret = capstan_session_secret(question->session);

        place = capstan_session_etcd(question->session, i);
        member = &question->members[i];
        member->place = place;
        member->is_up = etcd_look((struct etcd_member){place, secret},
                                  ETCD_LOOK_MS, &is_open, text) == 0;
        member->is_to_stop = stops_with_host(question, map, place);
    }
    cluster_destroy(&map);
    return 0;
}

static bool is_server(const struct question *question, const char *name)
{
    const char *known;

    for (size_t i = 0;
         (known = capstan_session_server(question->session, i)) != NULL; i++)
        if (strcmp(known, name) == 0)
            return true;
    return false;
}

/*
 * Handing over.
 */

/* Hand over the targets whose primaries stop.
 * @return 0, or as capstan_copy_lead(), with the session's text. */
static int hand_over(struct question *question)
{
    const struct capstan_copy *heir;
    int rc;

    for (size_t i = 0; i < question->count; i++) {
        struct capstan_copies *all = &question->list[i];
        struct capstan_copy *leader = all->copies;

        while (leader < all->copies + all->count &&
               leader->state != CAPSTAN_COPY_SERVES)
            leader++;
        if (leader == all->copies + all->count ||
            !safety_stops(&question->stop, leader->server))
            continue;
        heir = safety_heir(&question->stop, question->list, question->count, i);
        rc = capstan_copy_lead(question->session, all->target, heir->copy, 0);
        if (rc != 0)
            return rc;
        leader->state = CAPSTAN_COPY_SYNCED;
        all->copies[heir - all->copies].state = CAPSTAN_COPY_SERVES;
        question->moved++;
    }
    return 0;
}

int safe_handover_result(const struct capstan_session *session, int rc,
                         const char *server, char *why, size_t why_size)
{
    if (rc == -EINVAL) {
        snprintf(why, why_size, "%s", capstan_session_error(session));
        return 1;
    }
    if (rc != 0)
        tool_session_error(session, server);
    return rc != 0 ? -1 : 0;
}

/* True if a copy on a stopping server is not back in sync. */
static bool is_unsettled(const struct question *question)
{
    for (size_t i = 0; i < question->count; i++)
        for (size_t j = 0; j < question->list[i].count; j++) {
            const struct capstan_copy *copy = &question->list[i].copies[j];

            if (safety_stops(&question->stop, copy->server) &&
                copy->state != CAPSTAN_COPY_SYNCED)
                return true;
        }
    return false;
}

/* Wait until the former primaries are secondaries in sync. Only then can they
 * sign off when their server stops. */
static int settle(struct question *question)
{
    uint64_t until_ns = tool_now_ns() + SETTLE_NS;
    int rc;

    do {
        thread_sleep(PAUSE_NS);
        rc = capstan_cluster_copies(question->session, question->list,
                                    question->count);
    } while (rc == 0 && is_unsettled(question) && tool_now_ns() < until_ns);
    return rc;
}

/*
 * The answer.
 */

static void print_text(const struct question *question)
{
    const struct safety *safety = &question->safety;

    for (size_t i = 0; i < safety->count && i < SAFETY_REASONS_MAX; i++)
        puts(safety->reasons[i]);
    if (safety->count > SAFETY_REASONS_MAX)
        printf("and %zu reasons more\n", safety->count - SAFETY_REASONS_MAX);
    if (safety->count > 0)
        return;
    for (size_t i = 0; i < question->stop.count; i++)
        printf("%s%s", i > 0 ? ", " : "", question->stop.servers[i]);
    fputs(": safe to stop", stdout);
    if (question->moved > 0)
        printf("; other servers serve %zu target%s now", question->moved,
               question->moved == 1 ? "" : "s");
    putchar('\n');
}

static void print_json(const struct question *question)
{
    const struct safety *safety = &question->safety;
    struct json json;

    json_start(&json);
    json_bool(&json, "is_safe", safety->count == 0);
    json_open(&json, "reasons", '[');
    for (size_t i = 0; i < safety->count && i < SAFETY_REASONS_MAX; i++)
        json_text(&json, NULL, safety->reasons[i]);
    json_close(&json, ']');
    json_number(&json, "handed_over", question->moved);
    json_end(&json);
}

static int run(struct question *question, bool is_handover, bool is_json)
{
    struct safety *safety = &question->safety;
    int rc = ask_copies(question);

    for (size_t i = 0; rc == 0 && i < question->stop.count; i++)
        if (!is_server(question, question->stop.servers[i]))
            return tool_fail_usage(question->stop.servers[i],
                                   "no server of the cluster has that name");
    if (rc == 0)
        rc = ask_etcd(question);
    if (rc != 0)
        return tool_fail_command("safe-to-stop", "%s", capstan_strerror(rc));
    safety_assess(&question->stop, question->list, question->count,
                  question->members, question->nmembers, safety);
    if (question->is_etcd_full && safety->count < SAFETY_REASONS_MAX)
        snprintf(safety->reasons[safety->count++], COPIES_TEXT_MAX,
                 COPIES_ETCD_FULL " -> " COPIES_ETCD_ROOM);
    if (ec_check_stop(question->session, &question->stop, false, safety) != 0)
        return tool_fail_command("safe-to-stop", "%s", strerror(ENOMEM));
    if (safety->count == 0 && is_handover && hand_over(question) != 0)
        return tool_fail_command("safe-to-stop", "%s",
                                 capstan_session_error(question->session));
    if (question->moved > 0 && settle(question) == 0)
        safety_assess(&question->stop, question->list, question->count,
                      question->members, question->nmembers, safety);
    (is_json ? print_json : print_text)(question);
    return safety->count == 0 ? TOOL_OK : TOOL_FAILED;
}

int cmd_safe(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.timeout_sec = TIMEOUT_SEC_DEFAULT};
    bool is_handover = false, is_json = false;
    const struct option_row rows[] = {
        OPT_FLAG(0, "handover", &is_handover,
                 "if it is safe, hand their targets over to other servers"),
        OPT_FLAG(0, "json", &is_json, "print JSON"), TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct question question = {.count = 0};
    int first, rc;

    rc = options_parse_any(command, rows, argc, argv, &first);
    if (rc != OPTIONS_RUN)
        return rc;
    question.session = tool_session_or_exit(&place);
    question.stop.servers = (const char *const *)argv + first;
    question.stop.count = (size_t)(argc - first);
    rc = run(&question, is_handover, is_json);
    free(question.list);
    free(question.members);
    capstan_session_close(&question.session);
    return rc;
}

/* Ignore targets that have one copy: they are unavailable during the restart,
 * and no wait changes that. */
static void drop_lone_targets(struct question *question)
{
    size_t kept = 0;

    for (size_t i = 0; i < question->count; i++)
        if (question->list[i].count > 1)
            question->list[kept++] = question->list[i];
    question->count = kept;
}

/* Collect the reasons against restarting a server. Only its process ends, so
 * the members of etcd on its host go on. */
static int assess_restart(struct question *question)
{
    int rc = ask_copies(question);

    if (rc == 0)
        drop_lone_targets(question);
    if (rc != 0 || question->count == 0)
        return rc;
    rc = ask_etcd(question);
    if (rc != 0)
        return rc;
    for (size_t i = 0; i < question->nmembers; i++)
        question->members[i].is_to_stop = false;
    safety_assess(&question->stop, question->list, question->count,
                  question->members, question->nmembers, &question->safety);
    return 0;
}

int safe_to_restart(struct capstan_session *session, const char *server,
                    char *why, size_t why_size)
{
    struct question question = {.session = session, .stop = {&server, 1}};
    int rc = assess_restart(&question);

    if (rc == 0)
        rc = ec_check_stop(session, &question.stop, true, &question.safety);

    if (rc != 0) {
        tool_error(server, "%s", capstan_strerror(rc));
    } else if (question.safety.count > 0) {
        snprintf(why, why_size, "%s", question.safety.reasons[0]);
        rc = 1;
    } else {
        rc = safe_handover_result(session, hand_over(&question), server, why,
                                  why_size);
    }
    if (rc == 0 && question.moved > 0)
        settle(&question);
    free(question.list);
    free(question.members);
    return rc < 0 ? -1 : rc;
}
