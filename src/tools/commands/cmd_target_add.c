/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan target add: adds targets to a stopped cluster.
 *
 * It changes the map in etcd and in this host's cluster file. Stores take the
 * new list of targets when they start. For a cluster of `capstan up` that
 * command does the work, and starts it (admin/deploy/up_targets.c).
 */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <capstan/cluster.h>

#include "base/err.h"
#include "map/stored.h"
#include "admin/placement/survey.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/up.h"
#include "console/options.h"
#include "admin/status/look.h"
#include "tools/commands/commands.h"

#define TOTAL_MAX 4096
#define SILENCE_SEC 3
#define ROLL_CALL_NS (3 * NS_PER_SEC)

static int check_stopped(struct capstan_session *session, bool is_of_up)
{
    size_t count = capstan_target_count(session), at = 0;
    struct capstan_answer *answers = look_create(session, count);

    if (answers == NULL ||
        capstan_cluster_counters(session, answers, count) != 0) {
        tool_error("target add", "out of memory");
        free(answers);
        return -1;
    }
    while (at < count && answers[at].rc != 0)
        at++;
    if (at < count)
        tool_error("target add",
                   "target %u is served: end programs, unmount, and %s",
                   answers[at].target,
                   is_of_up ? "give `capstan down`" : "stop all servers");
    free(answers);
    return at < count ? -1 : 0;
}

/* Check through etcd that no server runs. Asking targets would miss a server
 * without copies, which has no port, and one with only secondaries. */
static int check_silent(struct shared_map *map)
{
    struct placement_plan plan = {0};
    int rc = survey_take(map, NULL, ROLL_CALL_NS, &plan);

    for (unsigned i = 0; rc == 0 && i < plan.cluster->servers_count; i++)
        if (plan.servers[i].has_answered) {
            tool_error("target add", "server %s runs: stop all servers",
                       plan.cluster->servers[i].name);
            rc = -1;
        }
    plan_fini(&plan);
    return rc;
}

/* Add the targets to the map in etcd, then to the file: servers take the map
 * from etcd, whatever their files say. */
static int grow_file(const char *file, struct shared_map *map,
                     const struct cluster_growth *growth)
{
    struct cluster *next = NULL;
    int rc = up_plan_targets(map->cluster, growth, &next);

    if (next == NULL)
        return rc;
    if (map->registry != NULL)
        rc = shared_map_put(map, next->text);
    if (rc > 0)
        tool_error("map", "has just changed: give the command again");
    if (rc == 0 && (rc = cluster_save(file, next->text)) != 0)
        tool_error(file, "cannot be replaced: %s", err_text(rc));
    if (rc == 0 && map->registry != NULL)
        puts("Give `capstan join` on all other hosts, and start all servers.");
    else if (rc == 0)
        printf("Give all hosts the new %s, and start all servers.\n", file);
    cluster_destroy(&next);
    return rc;
}

/* Check that no server of this host has stored a newer map than the file. Only
 * running servers refill an emptied etcd. */
static int check_file(const char *file, const struct cluster *cluster)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < cluster->servers_count; i++) {
        struct cluster *stored =
            stored_find(cluster, file, cluster->servers[i].name);
        char ignored[CLUSTER_TEXT_MAX];
        enum cluster_choice choice = cluster_choose(cluster, stored, ignored);

        if (choice == CLUSTER_CONFLICT ||
            (choice == CLUSTER_KNOWN && cluster_is_outdated(cluster, stored))) {
            tool_error(file,
                       "is not the map that the servers had, and etcd has "
                       "none: start the servers once, which fill it");
            rc = -1;
        }
        cluster_destroy(&stored);
    }
    return rc;
}

static int grow_by_file(struct capstan_session *session, const char *file,
                        const struct cluster_growth *growth)
{
    char error[CLUSTER_TEXT_MAX];
    struct shared_map map = {0};
    int rc;

    if (capstan_session_etcd(session, 0) != NULL) {
        rc = shared_map_open(&map, session) == 0 ? shared_map_read(&map) : -1;
    } else {
        rc = cluster_load(file, &map.cluster, error);
        if (rc != 0)
            tool_error("map", "%s", error);
    }
    if (rc == 0)
        rc = check_stopped(session, false);
    if (rc == 0 && map.registry != NULL)
        rc = check_silent(&map);
    if (rc == 0 && map.seen == 0)
        rc = check_file(file, map.cluster);
    if (rc == 0)
        rc = grow_file(file, &map, growth);
    shared_map_close(&map);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}

/* Find the cluster file, else that of the default root: after `capstan down`
 * that cluster is no longer the default. */
static void find_file(struct tool_place *place, char *file)
{
    static char root[PATH_MAX];

    tool_cluster_file(place, file);
    if (access(file, F_OK) == 0 || place->cluster != NULL ||
        place->root != NULL || deploy_root(NULL, root) != 0)
        return;
    place->root = root;
    tool_cluster_file(place, file);
}

int cmd_target_add(int argc, char **argv)
{
    static const struct tool_command command = {
        "target add", "", "give a stopped cluster more targets", 0, 0, NULL};
    struct tool_place place = {.timeout_sec = SILENCE_SEC};
    struct up_options options = {.wait_sec = 30};
    uint64_t total = 0;
    const struct option_row rows[] = {
        OPT_SIZE(0, "total", "N", &total, 1, TOTAL_MAX,
                 "how many the cluster is to have"),
        OPT_FLAG(0, "close", &options.growth.closes,
                 "the old targets are full: new directories do without them"),
        OPT_SIZE(0, "wait", "SECONDS", &options.wait_sec, 1, 3600,
                 "timeout for the start, in a cluster of `capstan up` (30)"),
        TOOL_PLACE_OPTIONS(&place), OPTIONS_END};
    char file[PATH_MAX], root[PATH_MAX];
    struct capstan_session *session;
    int rc = TOOL_OK;

    options_or_exit(&command, rows, argc, argv);
    if (total == 0)
        return tool_fail_usage("target add",
                               "--total must say how many there are to be");
    options.growth.total = (unsigned)total;
    find_file(&place, file);
    options.root = deploy_root_of_file(file, root) ? root : NULL;
    session = tool_session_or_exit(&place);
    if (options.root == NULL)
        rc = grow_by_file(session, file, &options.growth);
    else if (check_stopped(session, true) != 0)
        rc = TOOL_FAILED;
    capstan_session_close(&session);
    return rc == TOOL_OK && options.root != NULL ? up_command(&options) : rc;
}
