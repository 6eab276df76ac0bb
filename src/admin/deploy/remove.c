/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Delete what `up` and its servers made, and nothing else: a directory that
 * holds other files stays.
 */
#include "admin/deploy/deploy.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/deploy/etcd.h"
#include "admin/deploy/job.h"
#include "base/format.h"
#include "console/tool.h"
#include "registry/http.h"

#define TREE_FDS 16

static int remove_entry(const char *path, const struct stat *stat_buf, int type,
                        struct FTW *ftw)
{
    (void)stat_buf;
    (void)type;
    if (remove(path) == 0 || errno == ENOENT ||
        (errno == EBUSY && ftw->level == 0)) /* a mount point stays */
        return 0;
    return tool_fail(path, "cannot remove: %m");
}

static int remove_tree(const char *path)
{
    if (access(path, F_OK) != 0)
        return 0;
    return nftw(path, remove_entry, TREE_FDS, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
}

/* Delete a target's directory, and the marks that a server leaves beside it. */
static int remove_target(const char *path)
{
    if (remove_tree(path) != 0)
        return -1;
    unlink(FORMATTED("%s.mount", path));
    unlink(FORMATTED("%s.failure", path));
    return 0;
}

static void remove_files_of(const char *root, const char *name)
{
    static const char *const files[] = {"pid", "log", "log.old", "cause"};

    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++)
        unlink(FORMATTED("%s/%s.%s", root, name, files[i]));
}

int deploy_etcd_remove(const char *root, unsigned member)
{
    char name[DEPLOY_NAME_MAX];

    snprintf(name, sizeof(name), "etcd%u", member);
    if (remove_tree(FORMATTED("%s/%s", root, name)) != 0)
        return -1;
    remove_files_of(root, name);
    return 0;
}

/* Delete the copies and slice targets that commands gave a server
 * (map/cluster_edit*.c name them), and the server's stored map (map/stored.h). */
static int remove_moved(const char *root, unsigned server)
{
    struct dirent *entry;
    int rc = 0;
    DIR *dir;

    dir = opendir(FORMATTED("%s/s%u", root, server));
    while (dir != NULL && rc == 0 && (entry = readdir(dir)) != NULL) {
        if (strncmp(entry->d_name, "copy-", 5) != 0 &&
            strncmp(entry->d_name, "slices-", 7) != 0 &&
            fnmatch("s[0-9]*-*.map", entry->d_name, 0) != 0)
            continue;
        rc = remove_tree(FORMATTED("%s/s%u/%s", root, server, entry->d_name));
    }
    if (dir != NULL)
        closedir(dir);
    return rc;
}

int deploy_remove_server(const char *root, unsigned server, unsigned targets)
{
    for (unsigned target = 1; target <= targets; target++) {
        if (remove_target(FORMATTED("%s/s%u/t%u", root, server, target)) != 0)
            return -1;
    }
    for (unsigned copy = 1; copy <= targets * DEPLOY_COPIES_MAX; copy++) {
        if (remove_target(FORMATTED("%s/s%u/c%u", root, server, copy)) != 0)
            return -1;
    }
    if (remove_moved(root, server) != 0)
        return -1;
    /* The directory stays if it holds what is not ours. */
    rmdir(FORMATTED("%s/s%u", root, server));
    remove_files_of(root, FORMATTED("s%u", server));
    return 0;
}

void deploy_remove_agents(const char *root)
{
    const struct dirent *entry;
    DIR *dir = opendir(root);

    while (dir != NULL && (entry = readdir(dir)) != NULL)
        if (fnmatch(JOB_EXPORT "*", entry->d_name, 0) == 0 ||
            strcmp(entry->d_name, JOB_PATHS) == 0 ||
            strcmp(entry->d_name, JOB_CACHE) == 0 ||
            fnmatch(JOB_REPORT "*", entry->d_name, 0) == 0 ||
            fnmatch("sync-watch.??????", entry->d_name, 0) == 0 ||
            fnmatch("node-cache.*", entry->d_name, 0) == 0 ||
            (strncmp(entry->d_name, "mover-", 6) == 0 &&
             strspn(entry->d_name + 6, "0123456789abcdef") == 8))
            unlinkat(dirfd(dir), entry->d_name, 0);
    if (dir != NULL)
        closedir(dir);
}

void deploy_remove_rest(const char *root)
{
    /* The cluster file is the last one: while it stands, a purge can be
     * repeated. */
    static const char *const files[] = {
        "cluster.yaml.new", "hosts.new", "new",          "etcd.new",
        "secret",           "hosts",     "cluster.yaml", JOB_SHARED,
        JOB_MARK,           "lock"};

    deploy_remove_agents(root);
    remove_tree(FORMATTED("%s/secret" HTTP_TLS_SUFFIX, root));
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++)
        unlink(FORMATTED("%s/%s", root, files[i]));
    rmdir(root); /* stays if it holds what is not ours */
}

/* True if the path holds nothing but `levels` of directories. Such are mount
 * points for a server or its targets, where a new file system has only
 * lost+found. */
static bool is_unused(const char *path, unsigned levels)
{
    struct dirent *entry;
    DIR *dir = opendir(path);
    bool is_empty = true;

    if (dir == NULL)
        return errno == ENOENT;
    while (is_empty && (entry = readdir(dir)) != NULL) {
        if (strcmp(entry->d_name, ".") == 0 ||
            strcmp(entry->d_name, "..") == 0 ||
            strcmp(entry->d_name, "lost+found") == 0)
            continue;
        is_empty =
            levels > 0 &&
            is_unused(FORMATTED("%s/%s", path, entry->d_name), levels - 1);
    }
    closedir(dir);
    return is_empty;
}

static bool is_server_name(const char *name)
{
    return name[0] == 's' && name[1] != '\0' &&
           strspn(name + 1, "0123456789") == strlen(name + 1);
}

bool deploy_has_servers(const char *root)
{
    struct dirent *entry;
    bool is_found = false;
    DIR *dir = opendir(root);

    while (dir != NULL && !is_found && (entry = readdir(dir)) != NULL) {
        is_found = is_server_name(entry->d_name) &&
                   !is_unused(FORMATTED("%s/%s", root, entry->d_name), 1);
    }
    if (dir != NULL)
        closedir(dir);
    return is_found;
}

void deploy_remove_part(const char *root, unsigned first)
{
    unlink(FORMATTED("%s/s%u.lock", root, first));
    if (!deploy_has_servers(root) && !deploy_is_locked(root))
        deploy_remove_rest(root);
}
