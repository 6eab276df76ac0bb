/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan save: write this host's part of a backup of the stopped cluster. The
 * map says which directories that takes.
 *
 * Possible failure modes are: a server runs, here or elsewhere, before or after
 * the directories are read; a directory is missing; tar fails. An earlier file
 * stays then, unless a server was started meanwhile.
 */
#include <limits.h>
#include <stdio.h>

#include "admin/save/archive.h"
#include "admin/save/directories.h"
#include "console/options.h"
#include "tools/commands/commands.h"

static int save(const struct cluster *map, const char *path, bool is_forced)
{
    int servers;

    if (directories_check_unused(map) != 0 ||
        directories_check_stopped(map) != 0)
        return -1;
    servers = directories_check(map, is_forced);
    if (servers < 0 || archive_write(path, map) != 0)
        return -1;
    if (directories_check_unused(map) != 0)
        return tool_fail(
            path, "is of no use: a server was started while it was written");
    if (servers == 0)
        printf("%s has only the map: no copy lies on this host\n", path);
    for (unsigned i = 0; i < map->servers_count; i++)
        if (directories_are_here(map, &map->servers[i]))
            printf("server %s is saved in %s\n", map->servers[i].name, path);
    return 0;
}

int cmd_save(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {0};
    bool is_forced = false;
    const struct option_row rows[] = {
        OPT_FLAG(0, "force", &is_forced,
                 "continue even if directories are missing"),
        OPT_TEXT(0, "cluster", "FILE", &place.cluster, "the cluster file"),
        OPTIONS_END};
    char name[PATH_MAX], error[CLUSTER_TEXT_MAX];
    struct cluster *file, *stored;
    int first = options_or_exit(command, rows, argc, argv), rc;

    tool_cluster_file(&place, name);
    if (cluster_load(name, &file, error) != 0)
        return tool_fail_command("save", "%s", error);
    stored = directories_find_map(file, name);
    rc = save(stored != NULL ? stored : file, argv[first], is_forced);
    cluster_destroy(&stored);
    cluster_destroy(&file);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
