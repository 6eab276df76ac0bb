/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sets the user's default cluster: a symlink in the place of the user's cluster
 * file (base/own_cluster.h) leads to that of the last `up`.
 *
 * The user may have a file there, or a symlink, and those stay. Ours are known
 * by the way they are spelled, ROOT/./cluster.yaml, whether they lead anywhere
 * or not; stored links may also say local/cluster.yaml.
 */
#include "admin/deploy/deploy.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/own_cluster.h"
#include "console/tool.h"

#define MARK "/./cluster.yaml"
#define OLD_TEXT "local/cluster.yaml"

/* Read the root to which one of our links leads.
 * @return false: the link is not ours. */
static bool read_ours(const char *link, char *root)
{
    char text[PATH_MAX], resolved[PATH_MAX];
    ssize_t len = readlink(link, text, sizeof(text) - 1);
    size_t mark_len = strlen(MARK);

    text[len > 0 ? len : 0] = '\0';
    if (strcmp(text, OLD_TEXT) == 0)
        tool_path(root, "%.*s/local", (int)(strrchr(link, '/') - link), link);
    else if (len > (ssize_t)mark_len &&
             strcmp(text + len - mark_len, MARK) == 0)
        tool_path(root, "%.*s", (int)(len - (ssize_t)mark_len), text);
    else
        return false;
    if (realpath(root, resolved) != NULL)
        tool_path(root, "%s", resolved);
    return true;
}

/* True if `link` resolves to this root's cluster file. */
static bool leads_here(const char *link, const char *root)
{
    char file[PATH_MAX], resolved[PATH_MAX];

    tool_path(file, "%s/cluster.yaml", root);
    return realpath(link, resolved) != NULL && strcmp(resolved, file) == 0;
}

/* Point the link at the root's cluster file, atomically: it is never absent. */
static int replace(const char *link, const char *root)
{
    char text[PATH_MAX], next[PATH_MAX];

    tool_path(text, "%s%s", root, MARK);
    tool_path(next, "%s.%d", link, (int)getpid());
    if (symlink(text, next) != 0)
        return -1;
    if (rename(next, link) == 0)
        return 0;
    unlink(next);
    return -1;
}

void deploy_default_set(const char *root)
{
    char link[PATH_MAX], directory[PATH_MAX], leads[PATH_MAX];
    struct stat stat_buf;
    bool is_there;

    if (!own_cluster_name(link))
        return;
    tool_path(directory, "%.*s", (int)(strrchr(link, '/') - link), link);
    mkdir(directory, 0777);
    is_there = lstat(link, &stat_buf) == 0;
    if (is_there && !read_ours(link, leads)) {
        if (!leads_here(link, root))
            printf("%s is a file of yours and stays; find this cluster by "
                   "`capstan env --root`\n",
                   link);
        return;
    }
    if (is_there && strcmp(leads, root) == 0)
        return;
    if (replace(link, root) != 0)
        tool_error(link, "cannot make it lead to %s: %m", root);
    else if (is_there)
        printf("%s now leads to it, and no longer to the cluster under %s\n",
               link, leads);
    else
        printf("%s now leads to it\n", link);
}

void deploy_default_drop(const char *root)
{
    char link[PATH_MAX], directory[PATH_MAX], leads[PATH_MAX];
    struct dirent *entry;
    DIR *dir;

    if (!own_cluster_name(link))
        return;
    tool_path(directory, "%.*s", (int)(strrchr(link, '/') - link), link);
    dir = opendir(directory);
    /* All names: `down` may run outside of the job that `up` ran in. */
    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        tool_path(link, "%s/%s", directory, entry->d_name);
        if (read_ours(link, leads) && strcmp(leads, root) == 0)
            unlink(link);
    }
    if (dir != NULL)
        closedir(dir);
}
