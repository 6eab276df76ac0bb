/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan restore: this host's directories were put back from a backup. On the
 * first host, the map that they have begins a new incarnation of the cluster in an
 * empty etcd. Each host then stores that map with its copies, which servers take
 * as the proof that the copies belong to it (server/process/map.h).
 *
 * Possible failure modes are: a server runs here; etcd is silent, or still has
 * what came after the backup; directories of the map are missing. Nothing is
 * changed then.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "map/stored.h"
#include "tools/copies/map.h"
#include "tools/options.h"

#define VIEWS_ASKED 64

struct restore {
    char file[PATH_MAX];
    struct cluster *backup; /* the newest map that was put back */
    struct cluster *now;    /* of the new incarnation */
    struct shared_map etcd;
};

static const struct cluster_target *first_entry(const struct cluster_server *server)
{
    return server->targets_count > 0  ? server->targets
           : server->copies_count > 0 ? server->copies
                                      : NULL;
}

/* Hosts have the same paths: a directory tells whose it is. */
static bool is_here(const struct cluster *map, const struct cluster_server *server)
{
    const struct cluster_target *missing;
    struct stored_owner owner;

    if (stored_count(map, server->name, &missing) == 0)
        return false;
    stored_owner(first_entry(server)->directory, &owner);
    return owner.server[0] != '\0' ? strcmp(owner.server, server->name) == 0
                                   : missing == NULL;
}

/* A backup of 0.3 has no stored map, but its cluster file. */
static int find_backup(struct restore *restore)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *file, *newest = NULL;

    if (cluster_load(restore->file, &file, error) != 0) {
        tool_error("restore", "%s", error);
        return -1;
    }
    for (unsigned i = 0; i < file->servers_count; i++) {
        struct cluster *found =
            stored_find(file, restore->file, file->servers[i].name);

        if (found != NULL && (newest == NULL || found->version > newest->version)) {
            cluster_destroy(&newest);
            newest = found;
        } else {
            cluster_destroy(&found);
        }
    }
    restore->backup = newest != NULL ? newest : file;
    if (newest != NULL)
        cluster_destroy(&file);
    return 0;
}

static bool is_served(const struct cluster_target *copy)
{
    char path[PATH_MAX];
    bool is_locked;
    int fd;

    tool_path(path, "%s/target", copy->directory);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    is_locked = flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
    close(fd);
    return is_locked;
}

/* @return how many servers have their copies here, or -1. */
static int check_servers(const struct cluster *map)
{
    const struct cluster_target *missing;
    int count = 0;

    for (unsigned i = 0; i < map->servers_count; i++) {
        const struct cluster_server *server = &map->servers[i];

        if (!is_here(map, server))
            continue;
        count++;
        stored_count(map, server->name, &missing);
        if (missing != NULL)
            tool_error("warning", "%s, for target %u, was not put back",
                       missing->directory, missing->id);
        if (is_served(first_entry(server))) {
            tool_error(server->name, "the server runs: stop all servers first");
            return -1;
        }
    }
    return count;
}

static int refuse_etcd(void)
{
    tool_error("etcd", "still has the cluster as it was before: stop all servers, "
                       "and start etcd empty");
    return -1;
}

/* Views of later times would make every copy stale. */
static int check_no_views(struct restore *restore)
{
    char key[REGISTRY_KEY_MAX];

    for (unsigned i = 0; i < restore->backup->ntargets && i < VIEWS_ASKED; i++) {
        struct registry_op op = {.verb = REGISTRY_LOOK, .key = key};

        snprintf(key, sizeof(key), "targets/%u", restore->backup->target_ids[i]);
        if (shared_map_ask(&restore->etcd, &op, NULL) != 0)
            return -1;
        if (op.found.version != 0)
            return refuse_etcd();
    }
    return 0;
}

/* @return 0; 1: another host was faster; -1. */
static int publish(struct restore *restore)
{
    const struct cluster_edit edits[] = {
        {.kind = CLUSTER_EDIT_VERSION,
         .version = restore->now != NULL
                        ? restore->now->version + 1
                        : cluster_next_incarnation(restore->backup,
                                                   (uint64_t)time(NULL))},
        {.kind = CLUSTER_EDIT_RESTORED, .version = restore->backup->version}};
    char error[CLUSTER_TEXT_MAX], *text = NULL;
    int rc = -1;

    if (cluster_edit(restore->backup, edits, 2, &text, error) != 0)
        tool_error("map", "%s", error);
    else
        rc = shared_map_put(&restore->etcd, text);
    free(text);
    return rc;
}

/* A server that was down at the backup may have had an older map than ours.
 * @return 0: restore->now is the map; 1: look again; -1. */
static int find_incarnation(struct restore *restore, bool has_copies)
{
    const struct cluster *backup = restore->backup;

    cluster_destroy(&restore->now);
    if (shared_map_get(&restore->etcd, restore->file, &restore->now) != 0)
        return -1;
    if (restore->now == NULL && !has_copies) {
        tool_error(restore->file, "no copy that the map names lies on this host: "
                                  "put the backup back, or begin on another server");
        return -1;
    }
    if (restore->now == NULL)
        return check_no_views(restore) == 0 && publish(restore) >= 0 ? 1 : -1;
    if (!has_copies || cluster_incarnation(restore->now) > 0) {
        if (!has_copies || strcmp(restore->now->text, backup->text) == 0)
            return 0;
        if (cluster_incarnation(restore->now) > cluster_incarnation(backup))
            return backup->version <= restore->now->restored_from ? 0
                   : check_no_views(restore) == 0 && publish(restore) >= 0 ? 1
                                                                           : -1;
    }
    return refuse_etcd();
}

static int store_here(struct restore *restore)
{
    char error[CLUSTER_TEXT_MAX];
    int rc = 0;

    restore->now->before = restore->backup;
    for (unsigned i = 0; rc == 0 && i < restore->backup->servers_count; i++) {
        const struct cluster_server *server = &restore->backup->servers[i];

        if (!is_here(restore->backup, server))
            continue;
        rc = stored_put(restore->now, server->name, error);
        if (rc != 0)
            tool_error("restore", "%s", error);
        else
            printf("server %s is restored\n", server->name);
    }
    restore->now->before = NULL;
    return rc;
}

static int run(struct restore *restore)
{
    int servers, rc = 1;

    if (find_backup(restore) != 0)
        return -1;
    servers = check_servers(restore->backup);
    if (servers < 0)
        return -1;
    if (restore->backup->etcd_count == 0) {
        puts("the cluster has no etcd, and needs nothing more: start its servers");
        return 0;
    }
    if (shared_map_open_by(&restore->etcd, restore->backup) != 0)
        return -1;
    while (rc > 0)
        rc = find_incarnation(restore, servers > 0);
    if (rc != 0 || store_here(restore) != 0)
        return -1;
    rc = cluster_save(restore->file, restore->now->text);
    if (rc != 0)
        tool_error("warning", "%s stays as it is: %s", restore->file, err_text(rc));
    puts("when all servers of the backup are restored, start them");
    return 0;
}

int cmd_restore(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {0};
    const struct option_row rows[] = {
        {0, "cluster", "FILE", "the cluster file", OPTION_TEXT, &place.cluster, 0, 0},
        OPTIONS_END};
    struct restore restore = {.backup = NULL};
    int first, rc = options_parse(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc;
    tool_cluster_file(&place, restore.file);
    rc = run(&restore);
    shared_map_close(&restore.etcd);
    cluster_destroy(&restore.backup);
    cluster_destroy(&restore.now);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
