/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan restore: put this host's directories back from an archive of `capstan
 * save`, or go on with directories that were put back otherwise.
 *
 * On the first host, the backup's map begins a new incarnation of the cluster
 * in an empty etcd. Each host then stores that map with its copies, which
 * servers take as the proof that the copies belong to it
 * (server/process/map.h). Without etcd the directories get a mark instead
 * (map/run_mark.h).
 *
 * Possible failure modes are: a server runs; etcd is silent, or still has what
 * came after the backup; the archive is cut short, or another host's; a disk is
 * missing. No directory is changed then. Directories that were put back may be
 * missing, of different times, or without a map.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "map/run_mark.h"
#include "map/settings.h"
#include "map/stored.h"
#include "admin/save/archive.h"
#include "admin/save/directories.h"
#include "admin/save/incarnation.h"
#include "console/options.h"
#include "tools/commands/commands.h"

#define WORDS_MAX 1024

/* The arguments of an option that may be given many times. */
struct words {
    struct option_each each; /* first */
    const char *list[WORDS_MAX];
    unsigned count;
};

struct restore {
    char name[PATH_MAX];
    struct words members, nodes;
    bool is_forced;
    struct cluster *file;   /* NULL: there is none, but an archive */
    struct cluster *stored; /* on this host, before any unpacking; or NULL */
    struct archive archive; /* zeros: none was given */
    struct cluster *backup; /* its map, with the addresses that count now */
    struct incarnation incarnation;
};

static int take_word(struct option_each *each, const char *name,
                     const char *text)
{
    struct words *words = (struct words *)each;

    if (words->count == WORDS_MAX)
        return tool_fail(name, "is given more than %u times", WORDS_MAX);
    words->list[words->count++] = text;
    return 0;
}

/*
 * The backup's map.
 */

static void set_members(struct cluster_editor *editor, const char *const *list,
                        unsigned count)
{
    if (count > 0)
        cluster_editor_apply(editor,
                             &(struct cluster_edit){.kind = CLUSTER_EDIT_ETCD,
                                                    .is_removal = true});
    for (unsigned i = 0; i < count; i++)
        cluster_editor_apply(
            editor,
            &(struct cluster_edit){.kind = CLUSTER_EDIT_ETCD, .node = list[i]});
}

static void set_node(struct cluster_editor *editor, const char *server,
                     const char *node, const char *rdma)
{
    cluster_editor_apply(editor,
                         &(struct cluster_edit){.kind = CLUSTER_EDIT_ADDRESS,
                                                .server = server,
                                                .node = node,
                                                .rdma = rdma});
}

static void take_addresses(struct cluster_editor *editor,
                           const struct cluster *saved,
                           const struct cluster *from)
{
    if (saved->etcd_count > 0)
        set_members(editor, (const char *const *)from->etcd, from->etcd_count);
    for (unsigned i = 0; i < saved->servers_count; i++) {
        const struct cluster_server *old = &saved->servers[i];
        const struct cluster_server *new = cluster_server(from, old->name);

        if (new != NULL)
            set_node(editor, old->name, new->node,
                     old->rdma != NULL && new->rdma != NULL ? new->rdma
                                                            : old->rdma);
    }
}

/* Apply one --node option: "SERVER=NODE" or "SERVER=NODE,RDMA". */
static int take_node(struct cluster_editor *editor, const struct cluster *saved,
                     const char *word)
{
    char text[PATH_MAX], *rest = text;
    const struct cluster_server *server;
    const char *node;

    tool_path(text, "%s", word);
    server = cluster_server(saved, strsep(&rest, "="));
    node = strsep(&rest, ",");
    if (server == NULL || node == NULL || *node == '\0')
        return tool_fail(word,
                         "--node takes SERVER=ADDRESS, of a saved server");
    set_node(editor, server->name, node, rest != NULL ? rest : server->rdma);
    return 0;
}

/* True if a server would prefer the file to this map, by their versions. */
static bool is_file_newer(const struct cluster *file, const struct cluster *map)
{
    return file != NULL && file->id == map->id &&
           (file->version > map->version ||
            (file->version == map->version &&
             (map->version == 0 || map->etcd_count == 0)));
}

/* Set restore->backup to the saved map with today's addresses, from the options
 * or from a newer cluster file. */
static int adapt(struct restore *restore, const struct cluster *saved)
{
    const struct cluster *file = restore->file;
    struct cluster_editor editor;
    char *text = NULL;
    int rc = 0;

    cluster_editor_init(&editor, saved);
    cluster_editor_apply(&editor,
                         &(struct cluster_edit){.kind = CLUSTER_EDIT_VERSION,
                                                .version = saved->version});
    if (is_file_newer(file, saved))
        take_addresses(&editor, saved, file);
    set_members(&editor, restore->members.list, restore->members.count);
    for (unsigned i = 0; i < restore->nodes.count; i++)
        rc |= take_node(&editor, saved, restore->nodes.list[i]);
    if (cluster_editor_finish(&editor, &text) != 0 ||
        settings_note_changes(saved, &text) != 0 ||
        cluster_parse(text, strlen(text), restore->name, &restore->backup,
                      editor.text) != 0) {
        tool_error("map", "%s",
                   editor.text[0] != '\0' ? editor.text : "no memory");
        rc = -1;
    }
    free(text);
    return rc;
}

/* Choose the map for directories that were restored by other means. The stored
 * map wins, since the file may date from after the backup. A newer file wins
 * only if it has version 0, or no etcd and so is the only map. */
static const struct cluster *map_put_back(const struct restore *restore)
{
    const struct cluster *file = restore->file, *stored = restore->stored;

    return stored == NULL || (is_file_newer(file, stored) &&
                              (file->version == 0 || file->etcd_count == 0))
               ? file
               : stored;
}

static int find_backup(struct restore *restore, const char *path)
{
    char error[CLUSTER_TEXT_MAX];
    int rc = cluster_load(restore->name, &restore->file, error);

    if (rc != 0 && (path == NULL || rc != -ENOENT))
        return tool_fail("restore", "%s", error);
    if (restore->file != NULL)
        restore->stored = directories_find_map(restore->file, restore->name);
    if (path == NULL)
        return adapt(restore, map_put_back(restore));
    if (archive_open(&restore->archive, path, restore->name) != 0)
        return -1;
    if (restore->file == NULL || restore->file->id == restore->archive.map->id)
        return adapt(restore, restore->archive.map);
    return tool_fail(restore->name,
                     "is of another cluster than %s: move it away first", path);
}

/* Refuse a restore without a stored map, if a directory shows that its target
 * had several copies. Such directories are of a time when the map was in etcd
 * alone, and only with copies may commands have changed it. */
static int check_has_map(const struct restore *restore)
{
    const struct cluster *map = restore->backup;
    char path[PATH_MAX];

    if (restore->stored != NULL || restore->is_forced)
        return 0;
    for (unsigned i = 0; i < map->ntargets; i++)
        for (const struct cluster_target *copy = map->targets[i]; copy != NULL;
             copy = copy->next) {
            tool_path(path, "%s/copies", copy->directory);
            if (access(path, F_OK) != 0)
                continue;
            return tool_fail(
                copy->directory,
                "has no map, and %s may lack copies that commands have "
                "made. Put the map of that time there, as `capstan target "
                "map` printed it, and give --force",
                restore->name);
        }
    return 0;
}

/*
 * The steps.
 */

static bool is_ours(const struct restore *restore,
                    const struct cluster_server *server)
{
    return restore->archive.map != NULL
               ? archive_has(&restore->archive, server->name)
               : directories_are_here(restore->backup, server);
}

static int check_etcd(struct restore *restore)
{
    const struct cluster *backup = restore->backup;
    struct incarnation *incarnation = &restore->incarnation;
    int rc = incarnation_open(incarnation, backup, restore->name);

    if (rc == 0)
        rc = incarnation_check(incarnation);
    for (unsigned i = 0; rc == 0 && i < backup->servers_count; i++)
        if (is_ours(restore, &backup->servers[i]))
            rc = incarnation_check_server(incarnation, backup->servers[i].name);
    return rc;
}

/* Run all checks that are possible before a directory is changed. */
static int check(struct restore *restore)
{
    const struct archive *archive = &restore->archive;
    const struct cluster *backup = restore->backup;

    if (directories_check_unused(backup) != 0 ||
        (restore->stored != NULL &&
         directories_check_unused(restore->stored) != 0))
        return -1;
    if (archive->map != NULL
            ? archive_check_places(archive) != 0 ||
                  archive_unpack_secret(archive) != 0
            : directories_check(backup, restore->is_forced) < 0 ||
                  check_has_map(restore) != 0)
        return -1;
    return backup->etcd_count > 0 ? check_etcd(restore)
                                  : directories_check_stopped(backup);
}

static int mark_server(const struct restore *restore,
                       const struct cluster_server *server)
{
    const struct cluster_target *copy;

    for (unsigned i = 0; (copy = cluster_entry(server, i)) != NULL; i++) {
        int rc = run_mark_restored(copy->directory, (uint64_t)time(NULL));

        if (rc != 0 && rc != -ENOENT)
            return tool_fail(copy->directory, "%s", err_text(rc));
    }
    return 0;
}

static int store_server(struct restore *restore, const char *server)
{
    struct cluster *now = restore->incarnation.now;
    char error[CLUSTER_TEXT_MAX];
    int rc;

    now->before = restore->backup;
    rc = stored_put(now, server, error);
    now->before = NULL;
    if (rc == 0)
        return incarnation_note_server(&restore->incarnation, server);
    return tool_fail("restore", "%s", error);
}

static unsigned count_ours(const struct restore *restore)
{
    unsigned count = 0;

    for (unsigned i = 0; i < restore->backup->servers_count; i++)
        count += is_ours(restore, &restore->backup->servers[i]);
    return count;
}

static int take_up(struct restore *restore)
{
    const struct cluster *backup = restore->backup;
    bool has_etcd = backup->etcd_count > 0;
    int rc = has_etcd ? incarnation_begin(&restore->incarnation) : 0;

    for (unsigned i = 0; rc == 0 && i < backup->servers_count; i++) {
        const struct cluster_server *server = &backup->servers[i];

        if (!is_ours(restore, server))
            continue;
        rc = has_etcd ? store_server(restore, server->name)
                      : mark_server(restore, server);
        if (rc == 0)
            printf("server %s is restored\n", server->name);
    }
    return rc;
}

/* Write the restored map into the cluster file, which may be the servers' only
 * way to their map and their etcd. */
static int write_file(const struct restore *restore)
{
    const struct cluster *map = restore->incarnation.now != NULL
                                    ? restore->incarnation.now
                                    : restore->backup;
    const struct cluster *file = restore->file;
    char names[CLUSTER_TEXT_MAX];
    int rc;

    if (file != NULL && file->version == map->version &&
        !cluster_is_outdated(file, map))
        return 0;
    if (file != NULL && settings_find_ignored(map, file, names))
        tool_error(restore->name, "gets the saved values of: %s", names);
    rc = cluster_save(restore->name, map->text);
    if (rc != 0)
        tool_error(restore->name, "cannot be written: %s", err_text(rc));
    return rc;
}

static int run(struct restore *restore, const char *path)
{
    if (find_backup(restore, path) != 0 || check(restore) != 0)
        return -1;
    if (count_ours(restore) == 0 && restore->incarnation.now == NULL &&
        path == NULL)
        return tool_fail(
            restore->name,
            "no copy that the map names lies on this host: "
            "put the saved files back, or begin on another server");
    if (path != NULL &&
        (archive_unpack(&restore->archive, restore->stored) != 0 ||
         directories_check(restore->backup, true) < 0))
        return -1;
    if (take_up(restore) != 0 || write_file(restore) != 0)
        return -1;
    puts("when all saved servers are restored, start them");
    return 0;
}

int cmd_restore(const struct tool_command *command, int argc, char **argv)
{
    struct restore restore = {.members.each = {take_word},
                              .nodes.each = {take_word}};
    struct tool_place place = {0};
    const struct option_row rows[] = {
        {0, "etcd", "HOST:PORT",
         "a member of etcd, if the saved map names others", OPTION_EACH,
         &restore.members.each, 0, 0},
        {0, "node", "SERVER=ADDRESS", "a server's new address", OPTION_EACH,
         &restore.nodes.each, 0, 0},
        OPT_FLAG(0, "force", &restore.is_forced,
                 "continue even if directories or their map are missing"),
        OPT_TEXT(0, "cluster", "FILE", &place.cluster, "the cluster file"),
        OPTIONS_END};
    int first = options_or_exit(command, rows, argc, argv), rc;

    tool_cluster_file(&place, restore.name);
    rc = run(&restore, first < argc ? argv[first] : NULL);
    incarnation_close(&restore.incarnation);
    archive_close(&restore.archive);
    cluster_destroy(&restore.backup);
    cluster_destroy(&restore.stored);
    cluster_destroy(&restore.file);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
