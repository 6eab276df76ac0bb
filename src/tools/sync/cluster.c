/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A directory of the cluster as a repository. It has no clone(): a worker opens
 * one with its own session.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <capstan/inode.h>

#include "base/err.h"
#include "base/mem.h"
#include "tools/sync/sync.h"
#include "tools/trees/walk.h"

#define NAME_TRIES 500

struct cluster {
    struct repo repo; /* first */
    struct capstan_session *session;
    struct capstan_file *reading, *writing;
    char temporary[PATH_MAX]; /* "": none */
};

static int check(struct cluster *cluster, int rc, const char *key)
{
    const char *text = capstan_session_error(cluster->session);
    const char *cause = strstr(text, ": ");

    if (rc == 0)
        return 0;
    /* The library's text may begin with a temporary name. */
    return repo_fail(&cluster->repo, rc, key, "%s",
                     *text == '/' && cause != NULL ? cause + 2
                     : *text != '\0'               ? text
                                                   : err_text(rc));
}

static struct repo_entry entry_of(const char *key,
                                  const struct capstan_stat *st)
{
    return (struct repo_entry){
        .key = key,
        .text = "",
        .type = st->type == CAPSTAN_FILE        ? REPO_FILE
                : st->type == CAPSTAN_DIRECTORY ? REPO_DIRECTORY
                : st->type == CAPSTAN_SYMLINK   ? REPO_SYMLINK
                                                : REPO_SPECIAL,
        .mode = st->mode & 0777,
        .size = st->size,
        .ino = st->ino,
        .mtime_ns = st->mtime_ns};
}

struct lister {
    struct cluster *cluster;
    repo_found_fn *found;
    void *ctx;
    size_t top_len;
    int rc;
};

static int list_entry(void *ctx, const struct walk_entry *found)
{
    struct lister *lister = ctx;
    struct repo_entry entry;
    char text[PATH_MAX];

    if (found->depth == 0 || lister->rc != 0)
        return lister->rc;
    entry = entry_of(found->path + lister->top_len, found->stat);
    if (entry.type == REPO_SYMLINK) {
        size_t len;
        int rc = capstan_readlink(lister->cluster->session, found->path, text,
                                  sizeof(text) - 1, &len);

        if (rc == -ENOENT)
            return 0;
        if (rc != 0)
            return lister->rc = check(lister->cluster, rc, entry.key);
        text[len] = '\0';
        entry.text = text;
    }
    return lister->rc = lister->found(lister->ctx, &entry);
}

static int cluster_list(struct repo *repo, repo_found_fn *found, void *ctx)
{
    struct cluster *cluster = (struct cluster *)repo;
    struct lister lister = {.cluster = cluster, .found = found, .ctx = ctx};
    const struct walk walk = {.session = cluster->session,
                              .depth_max = UINT_MAX,
                              .is_whole_needed = true,
                              .may_miss = true,
                              .found = list_entry,
                              .ctx = &lister};
    struct capstan_stat st;
    char top[PATH_MAX];
    int rc = repo_path(repo, "", top);

    /* The slash at its end has a symbolic link followed. */
    if (rc == 0)
        rc = check(cluster, capstan_lstat(cluster->session, top, &st), "");
    if (rc != 0)
        return rc;
    if (st.type != CAPSTAN_DIRECTORY)
        return repo_fail(repo, -ENOTDIR, "", "%s", strerror(ENOTDIR));
    lister.top_len = strlen(top);
    if (walk_tree(&walk, top) != 0 && lister.rc == 0)
        return repo_fail(repo, -EIO, "", "could not be listed whole");
    return lister.rc;
}

static int cluster_stat(struct repo *repo, struct repo_entry *entry)
{
    struct cluster *cluster = (struct cluster *)repo;
    struct capstan_stat st;
    char path[PATH_MAX];
    int rc = repo_path(repo, entry->key, path);

    if (rc == 0)
        rc = check(cluster, capstan_lstat(cluster->session, path, &st),
                   entry->key);
    if (rc == 0)
        *entry = entry_of(entry->key, &st);
    return rc;
}

static int cluster_read(struct repo *repo, struct repo_entry *entry,
                        uint64_t offset, void *bytes, size_t length)
{
    struct cluster *cluster = (struct cluster *)repo;
    struct repo_entry now = *entry;
    char path[PATH_MAX];
    size_t done = 0;
    int rc = repo_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    if (offset == 0) {
        capstan_file_close(&cluster->reading);
        rc = capstan_file_open(cluster->session, path,
                               CAPSTAN_OPEN_READ | CAPSTAN_OPEN_NOFOLLOW, NULL,
                               &cluster->reading);
    }
    if (rc == 0 && length > 0)
        rc = capstan_file_read(cluster->reading, offset, bytes, length, &done);
    if (check(cluster, rc, entry->key) == 0)
        rc = cluster_stat(repo, &now);
    if (rc != 0 && rc != -ENOENT && rc != -ESTALE)
        return rc;
    if (rc != 0 || done < length || !repo_is_same_version(entry, &now) ||
        capstan_file_ino(cluster->reading) != entry->ino)
        return repo_fail_changed(repo, entry->key);
    return 0;
}

/* One that the final name's target keeps: the rename then concerns no other. */
static int name_temporary(struct cluster *cluster, const char *key)
{
    struct capstan_session *session = cluster->session;
    char path[PATH_MAX], name[NAME_MAX + 1];
    unsigned tries = 0;
    uint64_t dir;
    int rc = repo_path(&cluster->repo, key, path);

    if (rc == 0)
        rc = check(cluster, capstan_resolve_parent(session, path, &dir, name),
                   key);
    while (rc == 0) {
        rc = repo_temporary_path(&cluster->repo, key, cluster->temporary);
        if (rc != 0 || ++tries == NAME_TRIES ||
            capstan_name_target(session, dir,
                                strrchr(cluster->temporary, '/') + 1) ==
                capstan_name_target(session, dir, name))
            break;
    }
    return rc;
}

static int publish(struct cluster *cluster, const char *key)
{
    char path[PATH_MAX];
    int rc = repo_path(&cluster->repo, key, path);

    if (rc == 0)
        rc = check(
            cluster,
            capstan_rename(cluster->session, cluster->temporary, path, 0), key);
    if (rc == 0)
        cluster->temporary[0] = '\0';
    return rc;
}

static int cluster_write(struct repo *repo, const struct repo_entry *entry,
                         uint64_t offset, const void *bytes, size_t length)
{
    struct cluster *cluster = (struct cluster *)repo;
    const struct capstan_layout layout = {
        .mode = entry->mode != 0 ? entry->mode : CAPSTAN_MODE_EXACT};
    const struct capstan_change change = {.valid = CAPSTAN_SET_MTIME,
                                          .mtime_ns = entry->mtime_ns};
    size_t done;
    int rc = 0;

    if (offset == 0) {
        if ((rc = name_temporary(cluster, entry->key)) != 0)
            return rc;
        rc = capstan_file_open(cluster->session, cluster->temporary,
                               CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE |
                                   CAPSTAN_OPEN_EXCL,
                               &layout, &cluster->writing);
    }
    if (rc == 0 && length > 0)
        rc = capstan_file_write(cluster->writing, offset, bytes, length, &done);
    if (rc != 0 || offset + length < entry->size)
        return check(cluster, rc, entry->key);
    rc = capstan_inode_setattr(cluster->session,
                               capstan_file_ino(cluster->writing), &change, NULL);
    if (rc == 0)
        rc = capstan_file_close(&cluster->writing); /* which syncs */
    return rc == 0 ? publish(cluster, entry->key)
                   : check(cluster, rc, entry->key);
}

static void cluster_abort(struct repo *repo)
{
    struct cluster *cluster = (struct cluster *)repo;

    capstan_file_close(&cluster->writing);
    if (cluster->temporary[0] != '\0')
        capstan_unlink(cluster->session, cluster->temporary);
    cluster->temporary[0] = '\0';
}

static int make_directory(struct repo *repo, const char *path, uint32_t mode,
                          const char *key)
{
    struct cluster *cluster = (struct cluster *)repo;
    int rc = capstan_mkdir(cluster->session, path, mode);

    return check(cluster, rc == -EEXIST ? 0 : rc, key);
}

static int cluster_make(struct repo *repo, const struct repo_entry *entry)
{
    struct cluster *cluster = (struct cluster *)repo;
    int rc;

    if (entry->type != REPO_SYMLINK)
        return repo_make_directory(repo, entry, make_directory);
    if ((rc = name_temporary(cluster, entry->key)) != 0)
        return rc;
    rc = capstan_symlink(cluster->session, entry->text, cluster->temporary);
    rc = rc == 0 ? publish(cluster, entry->key) : check(cluster, rc, entry->key);
    cluster_abort(repo);
    return rc;
}

static int cluster_remove(struct repo *repo, const struct repo_entry *entry)
{
    struct cluster *cluster = (struct cluster *)repo;
    char path[PATH_MAX];
    int rc = repo_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    rc = entry->type == REPO_DIRECTORY ? capstan_rmdir(cluster->session, path)
                                       : capstan_unlink(cluster->session, path);
    return check(cluster, rc == -ENOENT ? 0 : rc, entry->key);
}

static void cluster_close(struct repo *repo)
{
    cluster_abort(repo);
    capstan_file_close(&((struct cluster *)repo)->reading);
    free(repo);
}

static const struct repo_ops ops = {.list = cluster_list,
                                    .stat = cluster_stat,
                                    .read = cluster_read,
                                    .write = cluster_write,
                                    .abort = cluster_abort,
                                    .make = cluster_make,
                                    .remove = cluster_remove,
                                    .close = cluster_close};

struct repo *sync_cluster_open(struct capstan_session *session,
                               const char *path)
{
    struct cluster *cluster = mem_calloc(1, sizeof(*cluster));

    if (cluster == NULL)
        return NULL;
    repo_init(&cluster->repo, &ops, path);
    cluster->session = session;
    return &cluster->repo;
}
