/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan target: shows a target's copies, changes its primary, and moves
 * copies.
 *
 *     show ID               how each copy is
 *     handover ID [SERVER]  another copy serves it from now on; nothing is lost
 *     promote ID [SERVER]   the same when the one that served it is lost
 *     replace, add-copy, remove-copy, drain, cancel, map, edit: admin/placement/orders.h
 *     add                   cmd_target_add.c
 */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/cluster.h>
#include <capstan/copies.h>
#include <capstan/map.h>

#include "admin/placement/orders.h"
#include "admin/deploy/raise.h"
#include "console/json.h"
#include "console/options.h"
#include "admin/status/copies.h"
#include "admin/status/look.h"
#include "tools/commands/commands.h"

#define TIMEOUT_SEC_DEFAULT 30

struct options {
    bool is_forced;
    bool is_json;
    struct order order;
    char file[PATH_MAX]; /* of the cluster */
};

static void print_copies(uint16_t id, const struct capstan_copy *copies,
                         size_t count, const struct capstan_answer *answer)
{
    struct copies_fill fill;
    char state[COPIES_TEXT_MAX];

    printf("target %u\n", id);
    for (size_t i = 0; i < count; i++) {
        copies_say(copies, count, i, state);
        printf("  %-12s %-12s %s\n", copies[i].server, state,
               copies[i].directory);
        if (copies[i].error[0] != '\0')
            printf("    %s\n", copies[i].error);
    }
    copies_fill_sum(answer, 1, &fill);
    copies_fill_say(&fill, state);
    if (state[0] != '\0')
        printf("  %s\n", state);
}

static void print_json(uint16_t id, const struct capstan_copy *copies,
                       size_t count, const struct capstan_answer *answer)
{
    char state[COPIES_TEXT_MAX];
    struct json json;

    json_start(&json);
    json_number(&json, "target", id);
    json_number(&json, "lacking_permille",
                look_value(answer, "copies_lacking"));
    json_open(&json, "copies", '[');
    for (size_t i = 0; i < count; i++) {
        json_open(&json, NULL, '{');
        json_text(&json, "server", copies[i].server);
        json_text(&json, "directory", copies[i].directory);
        copies_say(copies, count, i, state);
        json_text(&json, "state", state);
        if (copies[i].error[0] != '\0')
            json_text(&json, "error", copies[i].error);
        if (copies[i].rc == 0)
            json_number(&json, "term", copies[i].term);
        json_close(&json, '}');
    }
    json_end(&json);
}

/* Print a target's copies. Fails unless one serves and all are in sync. */
static int show(struct capstan_session *session, uint16_t id,
                const struct options *options)
{
    struct capstan_copy copies[CAPSTAN_COPIES_MAX];
    struct capstan_answer answer = {.target = id};
    size_t count, nsynced = 0;
    bool is_served = false;

    if (capstan_target_copies(session, id, copies, &count) != 0)
        return tool_session_fail_command(session, "target");
    for (size_t i = 0; i < count; i++) {
        if (copies_is_denied(&copies[i]))
            return tool_fail_command("target", "%s", copies[i].error);
        is_served |= copies[i].rc == 0 && copies[i].leads;
        nsynced += copies[i].rc == 0 && copies[i].is_synced;
    }
    if (is_served)
        capstan_cluster_counters(session, &answer, 1);
    (options->is_json ? print_json : print_copies)(id, copies, count, &answer);
    return is_served && nsynced == count ? TOOL_OK : TOOL_FAILED;
}

/* Choose the copy on `server`; without one, a secondary that answers and is not
 * empty, preferably one in sync. */
static const struct capstan_copy *choose(const struct capstan_copy *copies,
                                         size_t count, const char *server)
{
    const struct capstan_copy *best = NULL;

    for (size_t i = 0; i < count; i++) {
        const struct capstan_copy *copy = &copies[i];

        if (server != NULL) {
            if (strcmp(copy->server, server) == 0)
                return copy;
            continue;
        }
        if (copy->rc == 0 && !copy->leads && !copy->is_empty &&
            (best == NULL || copy->is_synced > best->is_synced))
            best = copy;
    }
    return best;
}

static const struct capstan_copy *leader_of(const struct capstan_copy *copies,
                                            size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (copies[i].rc == 0 && copies[i].leads)
            return &copies[i];
    return NULL;
}

/* Check that a handover or promotion is allowed.
 * @return TOOL_OK, or TOOL_FAILED after a message. */
static int check_change(uint16_t id, const struct capstan_copy *leader,
                        const struct capstan_copy *copy, bool is_promotion,
                        bool is_forced)
{
    char object[32];

    snprintf(object, sizeof(object), "target %u", id);
    if (copy == NULL)
        return tool_fail_command(object,
                                 "no other copy answers, or holds anything");
    if (is_promotion && leader != NULL)
        return tool_fail_command(
            object,
            "the copy on server %s serves it: `capstan target handover "
            "%u` moves it without a loss",
            leader->server, id);
    if (!is_promotion && leader == NULL)
        return tool_fail_command(
            object, "no copy serves it: see `capstan target show %u`", id);
    if (is_promotion && !copy->is_synced && !is_forced)
        return tool_fail_command(
            object,
            "the copy on server %s was not in sync when it last heard: "
            "what was written since is lost with the other. --force "
            "promotes it all the same",
            copy->server);
    return TOOL_OK;
}

/* Print what a promotion may have lost.
 * @param furthest  NULL: no copy holds anything. */
static void tell_promotion(const struct capstan_copy *copy,
                           const struct capstan_copy *furthest, const char *why)
{
    if (furthest != NULL && furthest->copy == copy->copy)
        printf("It is the furthest of those that answer: %s.\n", why);
    else if (furthest != NULL)
        printf("Without a name the copy on server %s would have been taken: "
               "%s.\n",
               furthest->server, why);
    if (copy->heard_ns != 0)
        printf("It heard the lost copy %.0f s ago.",
               (double)copy->heard_ns / 1e9);
    else
        printf("It does not know when it heard the lost copy.");
    puts(" What that one may have taken alone since is lost.");
}

/* Force a target's only copy to serve. One that once had other copies waits if
 * it has lost data. */
static int promote_only(struct capstan_session *session,
                        const struct capstan_copies *only)
{
    if (capstan_copy_lead(session, only->target, only->copies[0].copy, 1) != 0)
        return tool_session_fail_command(session, "target");
    printf(
        "target %u: its only copy, on server %s, serves it with what it has. "
        "If that is less than it had, files may have lost parts: see "
        "`capstan fsck`\n",
        only->target, only->copies[0].server);
    return TOOL_OK;
}

/* Force a primary to serve although the target's witnesses refuse it, as after
 * all its copies came back empty.
 * @return -1 if it is not refused. */
static int promote_refused(struct capstan_session *session, uint16_t id,
                           const struct capstan_copy *leader)
{
    struct capstan_answer answer = {.target = id};

    if (capstan_cluster_counters(session, &answer, 1) != 0 || answer.rc == 0 ||
        !copies_is_refused(&answer))
        return -1;
    if (capstan_copy_lead(session, id, leader->copy, 1) != 0)
        return tool_session_fail_command(session, "target");
    printf("target %u: the copy on server %s serves it with what it has. Files "
           "may "
           "have lost parts: see `capstan fsck`\n",
           id, leader->server);
    return TOOL_OK;
}

static bool are_all_empty(const struct capstan_copy *copies, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (copies[i].rc != 0 || !copies[i].is_empty)
            return false;
    return true;
}

static int promote_empty(struct capstan_session *session, uint16_t id,
                         const struct capstan_copy *copy)
{
    if (capstan_copy_lead(session, id, copy->copy, 1) != 0)
        return tool_session_fail_command(session, "target");
    printf(
        "target %u: all its copies are empty, and that on server %s serves it "
        "now. Files may have lost parts: see `capstan fsck`\n",
        id, copy->server);
    return TOOL_OK;
}

static int change(struct capstan_session *session, uint16_t id,
                  const char *server, bool is_promotion,
                  const struct options *options)
{
    struct capstan_copy copies[CAPSTAN_COPIES_MAX];
    const struct capstan_copy *copy, *furthest = NULL;
    char why[CAPSTAN_ERROR_TEXT_MAX];
    struct capstan_copies all = {.target = id};
    struct capstan_copy found;
    size_t count;
    int rc;

    if (is_promotion && capstan_copy_furthest(session, id, &found, why) == 0)
        furthest = &found;
    else if (is_promotion && options->is_forced && server == NULL &&
             capstan_cluster_copies(session, &all, 1) == 0 && all.count == 1)
        return promote_only(session, &all);
    if (capstan_target_copies(session, id, copies, &count) != 0)
        return tool_session_fail_command(session, "target");
    if (is_promotion && options->is_forced &&
        leader_of(copies, count) != NULL &&
        (rc = promote_refused(session, id, leader_of(copies, count))) >= 0)
        return rc;
    copy = is_promotion && server == NULL ? furthest
                                          : choose(copies, count, server);
    if (is_promotion && options->is_forced && are_all_empty(copies, count) &&
        (server == NULL || copy != NULL))
        return promote_empty(session, id, server == NULL ? copies : copy);
    rc = check_change(id, leader_of(copies, count), copy, is_promotion,
                      options->is_forced);
    if (rc != TOOL_OK)
        return rc;
    if (capstan_copy_lead(session, id, copy->copy, options->is_forced) != 0)
        return tool_session_fail_command(session, "target");
    printf("target %u: the copy on server %s serves it now\n", id,
           copy->server);
    if (is_promotion)
        tell_promotion(copy, furthest, why);
    return TOOL_OK;
}

static int run(struct capstan_session *session, char **operands, int count,
               struct options *options)
{
    const char *server = count > 2 ? operands[2] : NULL;
    char *end;
    unsigned long id;

    options->order.is_forced = options->is_forced;
    options->order.file = options->file;
    if (order_is_known(operands[0])) {
        int rc = order_run(session, operands, count, &options->order);

        copies_keep_file(session, options->file);
        return rc;
    }
    if (count < 2)
        return tool_fail_usage(operands[0], "of which target?");
    id = strtoul(operands[1], &end, 10);
    if (*end != '\0' || id == 0 || id > UINT16_MAX)
        return tool_fail_usage(operands[1], "not the id of a target");
    /* The copies may have moved since the cluster file was written. If no server
     * answers, the next call says so. */
    if (strcmp(operands[0], "promote") != 0 &&
        capstan_session_etcd(session, 0) != NULL)
        capstan_session_ask_map(session);
    if (strcmp(operands[0], "show") == 0 && server == NULL)
        return show(session, (uint16_t)id, options);
    if (strcmp(operands[0], "handover") == 0)
        return change(session, (uint16_t)id, server, false, options);
    if (strcmp(operands[0], "promote") == 0)
        return change(session, (uint16_t)id, server, true, options);
    return tool_fail_usage(
        operands[0], "none of show, handover, promote, replace, "
                     "add-copy, remove-copy, drain, cancel, map, edit and add");
}

int cmd_target(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.timeout_sec = TIMEOUT_SEC_DEFAULT};
    struct options options = {0};
    struct order *order = &options.order;
    const struct option_row rows[] = {
        OPT_FLAG(
            0, "force", &options.is_forced,
            "promote a copy that may be stale, or remove one that is in sync"),
        OPT_FLAG(0, "json", &options.is_json, "show: print JSON"),
        OPT_TEXT(0, "copy", "COPY", &order->copy,
                 "replace, remove-copy: the copy's server or number"),
        OPT_TEXT(0, "server", "SERVER", &order->server,
                 "replace, add-copy, drain: server for the new copies"),
        OPT_TEXT(
            0, "directory", "DIR", &order->directory,
            "directory of the new copy (beside the server's other copies)"),
        OPT_TEXT(0, "port", "PORT", &order->service,
                 "port of the new copy (the highest in use, plus one)"),
        OPT_FLAG(0, "no-wait", &order->is_left,
                 "do not wait until the new copy is in sync"),
        TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct capstan_session *session;
    int first, rc;

    if (argc > 1 && strcmp(argv[1], "add") == 0)
        return cmd_target_add(argc - 1, argv + 1);
    rc = options_parse_any(command, rows, argc, argv, &first);
    if (rc != OPTIONS_RUN)
        return rc;
    session = tool_session_or_exit(&place);
    tool_cluster_file(&place, options.file);
    rc = run(session, argv + first, argc - first, &options);
    capstan_session_close(&session);
    tool_end_if_interrupted();
    return rc;
}
