/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keys and errors of a repository, on the calls of file.h and walk.h. A file is
 * synced before it gets its name, and then its directory, for the source may go
 * next. After each read the file's version is compared with the listed one.
 */
#include "tools/trees/directory.h"

#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "tools/tool.h"
#include "tools/trees/file.h"
#include "tools/trees/walk.h"

struct directory {
    struct repo repo; /* first */
    struct side side;
    struct side_file reading;
    struct output writing;
    uint64_t written_ino;
};

/* Give a code of the side its text. */
static int check(struct directory *dir, int rc, const char *key)
{
    return rc == 0 ? 0
                   : repo_fail(&dir->repo, rc, key, "%s",
                               side_cause(&dir->side, rc));
}

static struct repo_entry
entry_of(const char *key, const struct capstan_stat *st, bool is_followed)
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
        .atime_ns = st->atime_ns,
        .mtime_ns = st->mtime_ns,
        .ctime_ns = st->ctime_ns,
        .is_followed = is_followed};
}

struct lister {
    struct directory *dir;
    repo_found_fn *found;
    void *ctx;
    size_t top_length; /* with its slash */
    int rc;            /* ends the walk; the error's text is set */
};

/* Entries that are removed meanwhile are left out. */
static void list_failed(void *ctx, const char *path, int code)
{
    struct lister *lister = ctx;
    const struct repo *repo = &lister->dir->repo;
    const char *key = path + lister->top_length;

    if (code == -ENOENT && *key != '\0')
        return;
    check(lister->dir, code, key);
    if (*key != '\0' && repo->pass_over != NULL &&
        (code == -EACCES || code == -ELOOP || code == -ENOLINK ||
         code == -ENAMETOOLONG))
        repo->pass_over(repo->pass_over_ctx, repo, key);
    else
        lister->rc = code;
}

static int list_entry(void *ctx, const struct walk_entry *found)
{
    struct lister *lister = ctx;
    struct repo_entry entry = entry_of(found->path + lister->top_length,
                                       found->stat, found->is_followed);
    char link[PATH_MAX];
    int rc;

    if (found->depth == 0)
        return 0;
    if (entry.type == REPO_SYMLINK) {
        rc = side_readlink(&lister->dir->side, found->path, link, sizeof(link));
        if (rc != 0) {
            list_failed(lister, found->path, rc);
            return -1;
        }
        entry.text = link;
    }
    rc = lister->found(lister->ctx, &entry);
    if (rc < 0)
        lister->rc = rc;
    return rc == 0 ? 0 : -1;
}

static bool list_is_stopped(void *ctx)
{
    return ((const struct lister *)ctx)->rc != 0;
}

static int directory_list(struct repo *repo, repo_found_fn *found, void *ctx)
{
    struct directory *dir = (struct directory *)repo;
    struct lister lister = {dir, found, ctx, strlen(repo->top) + 1, 0};
    const struct walk walk = {.session = dir->side.session,
                              .depth_max = UINT_MAX,
                              .is_whole_needed = true,
                              .is_following = repo->is_following,
                              .found = list_entry,
                              .failed = list_failed,
                              .is_stopped = list_is_stopped,
                              .ctx = &lister};
    char top[PATH_MAX];

    if (repo_path(repo, "", top) != 0)
        return -ENAMETOOLONG;
    if (walk_tree(&walk, top) != 0 && lister.rc == 0 && tool_interrupted())
        return repo_fail(repo, -ECANCELED, "", "interrupted");
    return lister.rc;
}

static int directory_stat(struct repo *repo, struct repo_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    struct capstan_stat st;
    char path[PATH_MAX];
    int rc = repo_path(repo, entry->key, path);

    if (rc == 0)
        rc = check(dir, side_stat(&dir->side, path, entry->is_followed, &st),
                   entry->key);
    if (rc == 0)
        *entry = entry_of(entry->key, &st, entry->is_followed);
    return rc;
}

/* @return -ESTALE: the name means another file by now, or it has changed. */
static int check_version(struct directory *dir, const struct repo_entry *entry,
                         const char *path)
{
    struct capstan_stat st;
    struct repo_entry now;
    int rc = dir->side.session != NULL
                 ? side_stat(&dir->side, path, entry->is_followed, &st)
                 : side_fstat(dir->reading.fd, &st);

    if (rc != 0)
        return rc;
    now = entry_of(entry->key, &st, false);
    return repo_is_same_version(entry, &now) &&
                   (dir->side.session == NULL ||
                    capstan_file_ino(dir->reading.remote) == st.ino)
               ? 0
               : -ESTALE;
}

static int directory_read(struct repo *repo, struct repo_entry *entry,
                          uint64_t offset, void *bytes, size_t length)
{
    struct directory *dir = (struct directory *)repo;
    char path[PATH_MAX];
    size_t done = 0;
    int rc = repo_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    if (offset == 0) {
        file_close(&dir->reading);
        rc = file_open(&dir->side, path,
                       entry->is_followed ? NULL : path + strlen(repo->top) + 1,
                       &dir->reading);
    }
    if (rc == 0)
        rc = file_read(&dir->reading, offset, bytes, length, &done);
    if (rc == 0)
        rc = done < length ? -ESTALE : check_version(dir, entry, path);
    if (rc == -ENOTDIR || rc == -ELOOP)
        return repo_fail(repo, -ESTALE, entry->key,
                         "a symbolic link or a file is in its way");
    return rc == -ENOENT || rc == -ESTALE ? repo_fail_changed(repo, entry->key)
                                          : check(dir, rc, entry->key);
}

static int begin_file(struct directory *dir, const struct repo_entry *entry)
{
    const struct capstan_layout layout = {
        .mode = entry->mode != 0 ? entry->mode : CAPSTAN_MODE_EXACT};
    char path[PATH_MAX];
    int rc = repo_path(&dir->repo, entry->key, path);

    if (rc == 0)
        rc = output_create(&dir->writing, &dir->side, path, &layout);
    if (rc == 0 && dir->side.session != NULL)
        dir->written_ino = capstan_file_ino(dir->writing.file.remote);
    return rc;
}

static int directory_commit(struct repo *repo, const struct repo_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    bool is_exclusive = entry->if_match != NULL && *entry->if_match == '\0';

    return check(
        dir,
        output_publish(&dir->writing,
                       OUTPUT_DURABLE | (is_exclusive ? OUTPUT_EXCLUSIVE : 0)),
        entry->key);
}

static int directory_write(struct repo *repo, const struct repo_entry *entry,
                           uint64_t offset, const void *bytes, size_t length)
{
    struct directory *dir = (struct directory *)repo;
    int rc = offset == 0 ? begin_file(dir, entry) : 0;

    if (rc == 0)
        rc = file_write(&dir->writing.file, offset, bytes, length);
    if (rc != 0 || offset + length < entry->size)
        return check(dir, rc, entry->key);
    rc = output_set_time(&dir->writing, entry->mtime_ns);
    if (rc == 0)
        rc = output_finish(&dir->writing, true);
    return rc != 0 || repo->is_staging ? check(dir, rc, entry->key)
                                       : directory_commit(repo, entry);
}

static void directory_abort(struct repo *repo)
{
    output_discard(&((struct directory *)repo)->writing);
}

static int make_directory(struct directory *dir, const char *path,
                          const struct repo_entry *entry)
{
    int rc = side_mkdir(&dir->side, path, entry->mode | 0700, entry->size);

    return rc == 0 ? file_sync_name(&dir->side, path) : rc == -EEXIST ? 0 : rc;
}

/* @param path  ends in a slash. */
static int make_top(struct directory *dir, char *path,
                    const struct repo_entry *top)
{
    const struct repo_entry above = {.mode = 0777};
    int rc = 0;

    for (char *end = path; rc == 0 && (end = strchr(end + 1, '/')) != NULL;
         *end = '/') {
        *end = '\0';
        rc = make_directory(dir, path, end[1] == '\0' ? top : &above);
    }
    return rc;
}

static int directory_make(struct repo *repo, const struct repo_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    char path[PATH_MAX];
    int rc = repo_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    if (*entry->key == '\0')
        return check(dir, make_top(dir, path, entry), "");
    if (entry->type != REPO_SYMLINK)
        return check(dir, make_directory(dir, path, entry), entry->key);
    rc = output_symlink(&dir->writing, &dir->side, path, entry->text);
    if (rc == 0)
        rc = output_set_time(&dir->writing, entry->mtime_ns);
    if (rc == 0)
        rc = output_publish(&dir->writing, OUTPUT_DURABLE);
    rc = check(dir, rc, entry->key);
    directory_abort(repo);
    return rc;
}

static int directory_remove(struct repo *repo, const struct repo_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    char path[PATH_MAX];
    int rc = repo_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    rc = entry->type == REPO_DIRECTORY ? side_rmdir(&dir->side, path)
                                       : side_unlink(&dir->side, path);
    return check(dir, rc == -ENOENT ? 0 : rc, entry->key);
}

static void directory_close(struct repo *repo)
{
    directory_abort(repo);
    file_close(&((struct directory *)repo)->reading);
    free(repo);
}

static const struct repo_ops ops = {.list = directory_list,
                                    .stat = directory_stat,
                                    .read = directory_read,
                                    .write = directory_write,
                                    .commit = directory_commit,
                                    .abort = directory_abort,
                                    .make = directory_make,
                                    .remove = directory_remove,
                                    .close = directory_close};

struct repo *directory_open(struct capstan_session *session, const char *path,
                            repo_stopped_fn *is_stopped)
{
    struct directory *dir = mem_calloc(1, sizeof(*dir));

    if (dir == NULL)
        return NULL;
    repo_init(&dir->repo, &ops, path, is_stopped);
    dir->side.session = session;
    dir->reading = dir->writing.file = FILE_CLOSED;
    return &dir->repo;
}

void directory_adopt(struct repo *repo, struct capstan_session *session)
{
    struct directory *dir = (struct directory *)repo;

    dir->side.session = dir->writing.file.side.session = session;
    dir->writing.is_made &= session != NULL;
}

uint64_t directory_written_ino(const struct repo *repo)
{
    return ((const struct directory *)repo)->written_ino;
}
