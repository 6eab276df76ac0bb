/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The directory driver: maps a repository's keys and errors to the calls of
 * file.h and walk.h. A file is synced before it gets its name, and then its
 * directory, since the source may be deleted next. Handles with `skips_sync`
 * sync neither.
 */
#include "transfer/fs/directory.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <capstan/cache.h>
#include <capstan/commit.h>
#include <capstan/inode.h>

#include "base/mem.h"
#include "transfer/fs/file.h"
#include "transfer/fs/holes.h"
#include "transfer/fs/walk.h"
#include "console/tool.h"

struct directory {
    struct fs repo; /* first */
    struct side side;
    struct side_file reading;
};

/* Set the repository's error text if `rc` is a failure. @return rc. */
static int check(struct directory *dir, int rc, const char *key)
{
    if (rc != 0)
        fs_fail(&dir->repo, rc, key, "%s", side_cause(&dir->side, rc));
    if (rc != 0 && dir->repo.keys_are_paths && side_names(&dir->side, key, rc))
        snprintf(dir->repo.error, sizeof(dir->repo.error), "%s",
                 capstan_session_error(dir->side.session));
    return rc;
}

struct fs_entry directory_entry(const char *key, const struct capstan_stat *st,
                                bool is_followed)
{
    return (struct fs_entry){
        .key = key,
        .text = "",
        .type = st->type == CAPSTAN_FILE        ? FS_FILE
                : st->type == CAPSTAN_DIRECTORY ? FS_DIRECTORY
                : st->type == CAPSTAN_SYMLINK   ? FS_SYMLINK
                                                : FS_SPECIAL,
        .mode = st->mode & 0777,
        .dir_bits = st->type == CAPSTAN_DIRECTORY ? st->mode & 03000 : 0,
        .uid = st->uid,
        .gid = st->gid,
        .nlink = st->nlink,
        .token = st->token,
        .size = st->size,
        .ino = st->ino,
        .atime_ns = st->atime_ns,
        .mtime_ns = st->mtime_ns,
        .ctime_ns = st->ctime_ns,
        .is_followed = is_followed};
}

struct lister {
    struct directory *dir;
    fs_found_fn *found;
    void *ctx;
    size_t top_length; /* with its slash */
    int rc;            /* ends the walk; the error's text is set */
};

/* Handle an entry that cannot be read. Entries that were removed meanwhile are
 * left out, also if another kind of file has taken their name. */
static void list_failed(void *ctx, const char *path, int code)
{
    struct lister *lister = ctx;
    const struct fs *repo = &lister->dir->repo;
    const char *key = path + lister->top_length;

    if (*key != '\0' && (code == -ENOENT || code == -ENOTDIR ||
                         (code == -ELOOP && !repo->is_following)))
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
    struct fs_entry entry = directory_entry(found->path + lister->top_length,
                                            found->stat, found->is_followed);
    char link[PATH_MAX];
    int rc;

    if (found->depth == 0)
        return 0;
    if (entry.type == FS_SYMLINK) {
        rc = side_readlink(&lister->dir->side, found->path, link, sizeof(link));
        if (rc != 0) {
            list_failed(lister, found->path, rc == -EINVAL ? -ENOENT : rc);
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

static int directory_list(struct fs *repo, fs_found_fn *found, void *ctx)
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

    if (fs_path(repo, "", top) != 0)
        return -ENAMETOOLONG;
    if (walk_tree(&walk, top) != 0 && lister.rc == 0 && tool_interrupted())
        return fs_fail(repo, -ECANCELED, "", "interrupted");
    return lister.rc;
}

static int directory_stat(struct fs *repo, struct fs_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    struct capstan_stat st;
    char path[PATH_MAX];
    int rc = fs_path(repo, entry->key, path);

    if (rc == 0)
        rc = check(dir, side_stat(&dir->side, path, entry->is_followed, &st),
                   entry->key);
    if (rc == 0)
        *entry = directory_entry(entry->key, &st, entry->is_followed);
    return rc;
}

static int check_source(struct directory *dir, int rc, const char *key)
{
    if (dir->repo.keys_are_paths)
        return check(dir, rc, key);
    if (rc == -ENOTDIR || rc == -ELOOP)
        return fs_fail(&dir->repo, -ESTALE, key,
                       "a symbolic link or a file is in its way");
    return rc == -ENOENT || rc == -ESTALE || rc == -EISDIR
               ? fs_fail_changed(&dir->repo, key)
               : check(dir, rc, key);
}

static bool is_stream(const struct fs *repo, const char *key)
{
    return repo->keys_are_paths && repo->session == NULL &&
           strcmp(key, "-") == 0;
}

static void directory_release(struct fs *repo)
{
    file_close(&((struct directory *)repo)->reading);
}

static int directory_open_file(struct fs *repo, const struct fs_entry *entry,
                               uint64_t *size_out)
{
    struct directory *dir = (struct directory *)repo;
    bool is_followed = entry->is_followed || repo->keys_are_paths;
    char path[PATH_MAX];
    int rc = fs_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    directory_release(repo);
    if (is_stream(repo, entry->key))
        rc = file_adopt(STDIN_FILENO, &dir->reading);
    else if (entry->is_opened_by_ino || entry->is_held)
        rc = capstan_inode_open(repo->session, entry->ino, CAPSTAN_OPEN_READ,
                                &dir->reading.remote, NULL);
    else
        rc = file_open(&dir->side, path,
                       is_followed ? NULL : path + strlen(repo->top) + 1,
                       &dir->reading);
    if (repo->reads_any_version)
        *size_out = UINT64_MAX;
    if (rc == 0 && repo->reads_any_version && repo->session != NULL)
        rc = file_size(&dir->reading, size_out);
    return check_source(dir, rc, entry->key);
}

static int directory_read(struct fs *repo, struct fs_entry *entry,
                          struct fs_io *io)
{
    struct directory *dir = (struct directory *)repo;

    return check_source(dir, file_start(&dir->reading, io, false), entry->key);
}

static int directory_wait(struct fs *repo, const char *key, struct fs_io *io)
{
    return check_source((struct directory *)repo, file_wait(io), key);
}

bool directory_is_sparse(struct fs *repo, const struct fs_entry *entry)
{
    char path[PATH_MAX];

    return entry->type == FS_FILE && fs_path(repo, entry->key, path) == 0 &&
           holes_are_in(&(struct side){repo->session}, path, entry->ino,
                        entry->size);
}

bool directory_takes_holes(const struct fs_output *out)
{
    return output_is_regular(out->state);
}

struct side_file *directory_source(struct fs *repo)
{
    return &((struct directory *)repo)->reading;
}

uint64_t directory_skip_hole(struct fs *repo, uint64_t offset, uint64_t size)
{
    struct directory *dir = (struct directory *)repo;

    dir->reading.side = dir->side;
    return holes_skip(&dir->reading, offset, size);
}

uint64_t directory_lowest_write(struct capstan_file *file, uint64_t mark)
{
    struct capstan_byte_range *ranges;
    uint64_t lowest;
    size_t count;

    if (mark == 0 || capstan_write_mark_get(file, mark, &ranges, &count) != 0)
        return 0;
    lowest = count > 0 ? ranges[0].begin : UINT64_MAX;
    free(ranges);
    return lowest;
}

/* A removed file whose lease has ended loses its columns one by one. They read as
 * zeros then, which size and time need not show. */
static int stat_held(struct directory *dir, const struct fs_entry *entry,
                     struct capstan_stat *st)
{
    uint64_t version;
    int rc = capstan_file_version(dir->reading.remote, &version, st);

    return rc == 0 && (st->nlink == 0 || entry->mark != 0) &&
                   (version != entry->version ||
                    version == CAPSTAN_VERSION_UNKNOWN)
               ? -ESTALE
               : rc;
}

static int directory_check(struct fs *repo, const struct fs_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    struct capstan_stat st;
    char path[PATH_MAX];
    int rc = fs_path(repo, entry->key, path);

    if (rc != 0 || entry->is_opened_by_ino ||
        (entry->mark != 0 &&
         directory_lowest_write(dir->reading.remote, entry->mark) >=
             entry->size))
        return rc;
    rc = entry->is_held ? stat_held(dir, entry, &st)
         : repo->session != NULL
             ? side_stat(&dir->side, path, entry->is_followed, &st)
             : side_fstat(dir->reading.fd, &st);
    if (rc == 0 && !entry->is_snapshot && !entry->is_prefix) {
        struct fs_entry now = directory_entry(entry->key, &st, false);

        if (now.token == CAPSTAN_TOKEN_SEALED) /* a seal is no change */
            now.token = entry->token;
        if (!fs_is_same_version(entry, &now) ||
            (repo->session != NULL &&
             capstan_file_ino(dir->reading.remote) != st.ino))
            rc = -ESTALE;
    }
    return check_source(dir, rc, entry->key);
}

static int directory_create(struct fs *repo, struct fs_output *out)
{
    struct directory *dir = (struct directory *)repo;
    struct output *file;
    char path[PATH_MAX];
    int rc = fs_path(repo, out->key, path);

    if (rc != 0)
        return rc;
    if ((file = out->state = mem_calloc(1, sizeof(*file))) == NULL)
        return check(dir, -ENOMEM, out->key);
    file->file = FILE_CLOSED;
    file->is_stream = out->size == UINT64_MAX;
    file->splits_links = out->kept != NULL && out->kept->is_archive;
    file->guard = out->guard;
    file->guard_ctx = out->guard_ctx;
    if (is_stream(repo, out->key))
        rc = file_adopt(STDOUT_FILENO, &file->file);
    else if (repo->overwrites)
        rc = output_overwrite(file, &dir->side, path, &out->layout, out->size);
    else
        rc = output_create(file, &dir->side, path, &out->layout);
    out->ino = file->stat.ino;
    return check(dir, rc, out->key);
}

/* Attach an output to this handle's session: a finished file may come from
 * another thread's handle. */
static struct output *adopt(struct fs *repo, const struct fs_output *out)
{
    struct output *file = out->state;

    file->file.side.session = repo->session;
    return file;
}

static int directory_write(struct fs *repo, struct fs_output *out,
                           struct fs_io *io)
{
    struct side_file *file = &adopt(repo, out)->file;

    if (io->length > 0)
        out->end = io->offset + io->length;
    return check((struct directory *)repo,
                 out->is_sparse ? holes_start_write(file, io)
                                : file_start(file, io, true),
                 out->key);
}

static int directory_finish(struct fs *repo, struct fs_output *out)
{
    int rc =
        out->is_sparse ? holes_finish(&adopt(repo, out)->file, out->end) : 0;

    if (rc == 0 && !repo->overwrites)
        rc = output_set_time(out->state, out->mtime_ns);
    if (rc == 0 && out->kept != NULL)
        rc = preserve_output(out->kept, out->state);
    if (rc == 0)
        rc = output_finish(out->state, !repo->skips_sync);
    return check((struct directory *)repo, rc, out->key);
}

static int directory_publish(struct fs *repo, struct fs_output *out,
                             const char *if_match)
{
    unsigned flags = repo->skips_sync   ? 0
                     : if_match != NULL ? OUTPUT_DURABLE | OUTPUT_EXCLUSIVE
                                        : OUTPUT_DURABLE;

    return check((struct directory *)repo,
                 output_publish(adopt(repo, out), flags), out->key);
}

static void directory_discard(struct fs *repo, struct fs_output *out)
{
    output_discard(adopt(repo, out));
    free(out->state);
    out->state = NULL;
}

static int make_directory(struct directory *dir, const char *path,
                          const struct fs_entry *entry)
{
    int rc = side_mkdir(&dir->side, path, entry->mode | 0700, entry->size);

    return rc == 0 ? file_sync_name(&dir->side, path) : rc == -EEXIST ? 0 : rc;
}

/* Make the top directory and its parents. @param path  ends in a slash. */
static int make_top(struct directory *dir, char *path,
                    const struct fs_entry *top)
{
    const struct fs_entry above = {.mode = 0777};
    int rc = 0;

    for (char *end = path; rc == 0 && (end = strchr(end + 1, '/')) != NULL;
         *end = '/') {
        *end = '\0';
        rc = make_directory(dir, path, end[1] == '\0' ? top : &above);
    }
    return rc;
}

static int directory_make(struct fs *repo, const struct fs_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    struct output link = {.is_stream = false};
    char path[PATH_MAX];
    int rc = fs_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    if (*entry->key == '\0')
        return check(dir, make_top(dir, path, entry), "");
    if (entry->type != FS_SYMLINK)
        return check(dir, make_directory(dir, path, entry), entry->key);
    rc = output_symlink(&link, &dir->side, path, entry->text);
    if (rc == 0)
        rc = output_set_time(&link, entry->mtime_ns);
    if (rc == 0)
        rc = output_publish(&link, OUTPUT_DURABLE);
    rc = check(dir, rc, entry->key);
    output_discard(&link);
    return rc;
}

static int directory_remove(struct fs *repo, const struct fs_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    char path[PATH_MAX];
    int rc = fs_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    rc = entry->type == FS_DIRECTORY ? side_rmdir(&dir->side, path)
                                     : side_unlink(&dir->side, path);
    return check(dir, rc == -ENOENT ? 0 : rc, entry->key);
}

static void directory_close(struct fs *repo)
{
    directory_release(repo);
    free(repo);
}

static const struct fs_ops ops = {.list = directory_list,
                                  .stat = directory_stat,
                                  .open = directory_open_file,
                                  .read = directory_read,
                                  .check = directory_check,
                                  .release = directory_release,
                                  .wait = directory_wait,
                                  .create = directory_create,
                                  .write = directory_write,
                                  .finish = directory_finish,
                                  .publish = directory_publish,
                                  .discard = directory_discard,
                                  .make = directory_make,
                                  .remove = directory_remove,
                                  .close = directory_close};

struct fs *directory_open_below(const struct fs *repo, const char *key)
{
    char path[PATH_MAX];

    tool_path(path, "%s/%s", repo->top, key);
    return repo->ops->is_flat
               ? fs_s3_clone_below(repo, key)
               : directory_open(repo->session, path, repo->is_stopped);
}

struct fs *directory_open(struct capstan_session *session, const char *path,
                          fs_stopped_fn *is_stopped)
{
    struct directory *dir = mem_calloc(1, sizeof(*dir));

    if (dir == NULL)
        return NULL;
    fs_init(&dir->repo, &ops, path != NULL ? path : "", is_stopped);
    dir->repo.keys_are_paths = path == NULL;
    dir->repo.session = dir->side.session = session;
    dir->reading = FILE_CLOSED;
    return &dir->repo;
}
