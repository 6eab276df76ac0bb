/* SPDX-License-Identifier: BSD-3-Clause */
#include "tools/copies/edit.h"

#include <inttypes.h>
#include <limits.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "tools/tool.h"

/* As git does: the variable may hold options. */
static int run_editor(char *path)
{
    char shell[] = "sh", option[] = "-c";
    char script[] = "eval \"${VISUAL:-${EDITOR:-vi}}\" '\"$0\"'";
    char *words[] = {shell, option, script, path, NULL};
    int status = 1;
    pid_t pid;

    if (posix_spawnp(&pid, shell, NULL, NULL, words, environ) == 0)
        waitpid(pid, &status, 0);
    if (status != 0)
        tool_error("editor", "has failed; the map stays as it is");
    return status != 0 ? -1 : 0;
}

static int offer(const struct cluster *cluster, char path[PATH_MAX])
{
    const char *directory = getenv("TMPDIR");
    int fd, rc;

    tool_path(path, "%s/capstan-XXXXXX.yaml",
              directory != NULL && *directory != '\0' ? directory : "/tmp");
    fd = mkstemps(path, strlen(".yaml"));
    if (fd < 0) {
        tool_error(path, "%m");
        return -1;
    }
    close(fd);
    rc = cluster_save(path, cluster->text);
    if (rc != 0)
        tool_error(path, "%s", err_text(rc));
    else
        rc = run_editor(path);
    if (rc != 0)
        unlink(path);
    return rc;
}

static bool may_replace(const struct cluster *now, const struct cluster *edited,
                        const char *path)
{
    char why[CLUSTER_TEXT_MAX];

    if (edited->version < now->version)
        tool_error(path, "is of version %" PRIu64 ", and the map has changed since: "
                         "edit that of version %" PRIu64,
                   edited->version, now->version);
    else if (!cluster_may_follow(now, edited, why))
        tool_error(path, "cannot count while servers run: %s", why);
    else if (!cluster_keeps_copies(now, edited, why))
        tool_error(path, "%s; `capstan target replace` moves a copy", why);
    else if (edited->etcd_count == 0)
        tool_error(path, "names no etcd, which keeps the map");
    else
        return true;
    return false;
}

/* The record of `capstan up` is not people's to change. */
static int publish(struct shared_map *map, struct cluster *edited, const char *path)
{
    const struct cluster_edit edits[] = {
        {.kind = CLUSTER_EDIT_VERSION, .version = map->cluster->version + 1},
        {.kind = CLUSTER_EDIT_DEPLOYMENT, .deployment = &map->cluster->deployment}};
    char error[CLUSTER_TEXT_MAX], *text = NULL;
    int rc = -1;

    if (edited->version == map->cluster->version &&
        !cluster_is_outdated(edited, map->cluster)) {
        puts("the map is unchanged");
        return 0;
    }
    if (!may_replace(map->cluster, edited, path) || !shared_map_is_known(map))
        return -1;
    if (cluster_edit(edited, edits, 2, &text, error) != 0)
        tool_error(path, "%s", error);
    else
        rc = shared_map_put(map, text);
    free(text);
    if (rc > 0)
        tool_error(path, "another command has changed the map meanwhile: edit it "
                         "again");
    if (rc != 0 || shared_map_read(map) != 0)
        return -1;
    printf("the map has version %" PRIu64 ". Servers take up places at once, and "
           "all else when they are restarted\n",
           edits[0].version);
    return 0;
}

int edit_run(struct shared_map *map, const char *file)
{
    char path[PATH_MAX], error[CLUSTER_TEXT_MAX];
    struct cluster *edited = NULL;
    int rc = -1;

    if (file != NULL)
        tool_path(path, "%s", file);
    else if (offer(map->cluster, path) != 0)
        return TOOL_FAILED;
    if (cluster_load(path, &edited, error) != 0)
        tool_error("map", "%s", error);
    else
        rc = publish(map, edited, path);
    cluster_destroy(&edited);
    if (file == NULL && rc == 0)
        unlink(path);
    else if (file == NULL)
        tool_error(path, "has your text; `capstan target edit %s` tries it again",
                   path);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
