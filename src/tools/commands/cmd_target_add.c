/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan target add: more targets for a cluster that is stopped.
 *
 * Only the cluster file changes, from the map that counts. Stores take the new
 * list of targets when they start, and the servers then put the map into etcd.
 * For a cluster of `capstan up` that command does the work, and starts it
 * (tools/deploy/up_targets.c).
 */
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/cluster.h>

#include "base/mem.h"
#include "tools/copies/map.h"
#include "tools/deploy/up.h"
#include "tools/options.h"

#define TOTAL_MAX 4096
#define SILENCE_SEC 3

static int check_stopped(struct capstan_session *session, bool is_of_up)
{
    size_t count = capstan_target_count(session), at = 0;
    struct capstan_answer *answers = mem_calloc(count, sizeof(*answers));
    struct capstan_target target;

    for (size_t i = 0; answers != NULL && i < count; i++) {
        capstan_target_info(session, i, &target);
        answers[i].target = target.id;
    }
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

/* With the old one's owner and mode. */
static int replace_file(const char *file, const char *text)
{
    char real[PATH_MAX], next[PATH_MAX] = "";
    struct stat old;
    FILE *out = NULL;
    bool is_done;

    if (realpath(file, real) != NULL && stat(real, &old) == 0) {
        tool_path(next, "%s.next", real);
        out = fopen(next, "we");
    }
    is_done = out != NULL && fputs(text, out) >= 0 && fflush(out) == 0 &&
              fchown(fileno(out), old.st_uid, old.st_gid) == 0 &&
              fchmod(fileno(out), old.st_mode & 0777) == 0 &&
              fsync(fileno(out)) == 0 && rename(next, real) == 0;
    if (!is_done)
        tool_error(file, "cannot be replaced: %m");
    if (out != NULL) {
        fclose(out);
        unlink(next);
    }
    return is_done ? 0 : -1;
}

static int grow_file(const char *file, const struct cluster *cluster,
                     const struct cluster_growth *growth)
{
    struct cluster *next = NULL;
    int rc = up_plan_targets(cluster, growth, &next);

    if (next != NULL)
        rc = replace_file(file, next->text);
    if (next != NULL && rc == 0)
        printf("Make these directories for the servers' user, copy %s to all "
               "hosts, and start all servers.\n",
               file);
    cluster_destroy(&next);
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
        rc = grow_file(file, map.cluster, growth);
    shared_map_close(&map);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}

/* After `capstan down` programs no longer find its cluster by themselves. */
static void find_file(struct tool_place *place, char *file)
{
    static char root[PATH_MAX];

    tool_cluster_file(place, file);
    if (access(file, F_OK) == 0 || place->cluster != NULL ||
        place->root != NULL || local_root(NULL, root) != 0)
        return;
    place->root = root;
    tool_cluster_file(place, file);
}

int cmd_target_add(int argc, char **argv)
{
    static const struct tool_command command = {
        "target add", "", "give a stopped cluster more targets", 0, 0, NULL};
    struct tool_place place = {.timeout_sec = SILENCE_SEC};
    struct wish wish = {.wait_sec = 30};
    uint64_t total = 0;
    const struct option_row rows[] = {
        {0, "total", "N", "how many the cluster is to have", OPTION_SIZE, &total,
         1, TOTAL_MAX},
        {0, "close", NULL,
         "the old targets are full: new directories do without them",
         OPTION_FLAG, &wish.growth.closes, 0, 0},
        {0, "wait", "SECONDS",
         "as of `capstan up`, if that made the cluster (30)", OPTION_SIZE,
         &wish.wait_sec, 1, 3600},
        TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    char file[PATH_MAX], root[PATH_MAX];
    struct capstan_session *session;
    int first, rc = options_parse(&command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc;
    if (total == 0) {
        tool_error("target add", "--total must say how many there are to be");
        return TOOL_USAGE;
    }
    wish.growth.total = (unsigned)total;
    find_file(&place, file);
    wish.root = local_root_of_file(file, root) ? root : NULL;
    rc = tool_session_open(&place, &session);
    if (rc != TOOL_OK)
        return rc;
    if (check_stopped(session, wish.root != NULL) != 0)
        rc = TOOL_FAILED;
    else if (wish.root == NULL)
        rc = grow_by_file(session, file, &wish.growth);
    capstan_session_close(&session);
    return rc == TOOL_OK && wish.root != NULL ? up_command(&wish) : rc;
}
