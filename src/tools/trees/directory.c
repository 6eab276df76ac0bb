/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A file is written under a temporary name, synced and renamed. On this machine
 * its directory is then synced too, for the source may go next. After each read
 * the file's version is compared with the listed one.
 */
#include "tools/trees/directory.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/inode.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "tools/trees/side.h"

#define NAME_TRIES 500

struct open_file {
    int fd;                    /* on this machine; -1: none */
    struct capstan_file *file; /* in the cluster */
};

struct directory {
    struct repo repo; /* first */
    struct side side;
    struct open_file reading, writing;
    char temporary[PATH_MAX]; /* "": none */
};

/* Give a code of the side its text. */
static int check(struct directory *dir, int rc, const char *key)
{
    const char *text, *cause;

    if (rc == 0)
        return 0;
    if (dir->side.session == NULL)
        return repo_fail(&dir->repo, rc, key, "%s", strerror(-rc));
    /* The library's text may begin with a temporary name. */
    text = capstan_session_error(dir->side.session);
    cause = strstr(text, ": ");
    return repo_fail(&dir->repo, rc, key, "%s",
                     *text == '/' && cause != NULL ? cause + 2
                     : *text != '\0'               ? text
                                                   : err_text(rc));
}

static int close_file(struct open_file *open)
{
    int rc = open->fd >= 0 && close(open->fd) != 0 ? -errno : 0;

    open->fd = -1;
    return open->file != NULL ? capstan_file_close(&open->file) : rc;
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
    struct directory *dir;
    repo_found_fn *found;
    void *ctx;
    int rc; /* of the last entry, which has set the error's text */
    char key[PATH_MAX], path[PATH_MAX], link[PATH_MAX];
};

static int list_directory(struct lister *lister);

static int list_entry(struct lister *lister, const struct capstan_dirent *found)
{
    struct directory *dir = lister->dir;
    struct capstan_stat st = found->stat;
    struct repo_entry entry;
    int rc = 0;

    if (repo_path(&dir->repo, lister->key, lister->path) != 0)
        return -ENAMETOOLONG;
    if (!found->has_size)
        rc = side_stat(&dir->side, lister->path, false, &st);
    if (rc == 0 && st.type == CAPSTAN_SYMLINK)
        rc = side_readlink(&dir->side, lister->path, lister->link, PATH_MAX);
    if (rc != 0)
        return check(dir, rc, lister->key);
    entry = entry_of(lister->key, &st);
    entry.text = entry.type == REPO_SYMLINK ? lister->link : "";
    rc = lister->found(lister->ctx, &entry);
    return rc == 0 && entry.type == REPO_DIRECTORY ? list_directory(lister) : rc;
}

/* Entries that are removed meanwhile are left out. A key that is cut here is
 * too long for repo_path(), which bounds the depth. */
static int list_name(void *ctx, const struct capstan_dirent *found)
{
    struct lister *lister = ctx;
    const struct repo *repo = &lister->dir->repo;
    size_t len = strlen(lister->key);
    int rc;

    snprintf(lister->key + len, PATH_MAX - len, "%s%s", len > 0 ? "/" : "",
             found->name);
    rc = list_entry(lister, found);
    lister->key[len] = '\0';
    if (rc == -EACCES && repo->pass_over != NULL) {
        repo->pass_over(repo->pass_over_ctx, repo);
        rc = 0;
    }
    return lister->rc = rc == -ENOENT ? 0 : rc;
}

static int list_directory(struct lister *lister)
{
    int rc = side_each(&lister->dir->side, lister->path, list_name, lister);

    return lister->rc != 0 ? rc : check(lister->dir, rc, lister->key);
}

static int directory_list(struct repo *repo, repo_found_fn *found, void *ctx)
{
    struct lister lister = {
        .dir = (struct directory *)repo, .found = found, .ctx = ctx};
    int rc = repo_path(repo, "", lister.path);

    return rc == 0 ? list_directory(&lister) : rc;
}

static int directory_stat(struct repo *repo, struct repo_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    struct capstan_stat st;
    char path[PATH_MAX];
    int rc = repo_path(repo, entry->key, path);

    if (rc == 0)
        rc = check(dir, side_stat(&dir->side, path, false, &st), entry->key);
    if (rc == 0)
        *entry = entry_of(entry->key, &st);
    return rc;
}

/* Open a file without following a symbolic link below the top. It may have
 * become a FIFO since it was listed. @return as open(). */
static int open_beneath(const struct repo *repo, const char *key)
{
    int fd = open(*repo->top != '\0' ? repo->top : "/", O_PATH | O_CLOEXEC);
    char name[PATH_MAX];

    while (fd >= 0 && *key != '\0') {
        size_t len = strcspn(key, "/");
        int how = key[len] == '/' ? O_PATH | O_DIRECTORY : O_RDONLY | O_NONBLOCK;
        int dir_fd = fd, code;

        snprintf(name, sizeof(name), "%.*s", (int)len, key);
        fd = openat(dir_fd, name, how | O_NOFOLLOW | O_CLOEXEC);
        code = errno;
        close(dir_fd);
        errno = code;
        key += len + (key[len] == '/');
    }
    return fd;
}

/* @param now_out  the file after the read. @return -ESTALE: it was short. */
static int read_here(struct directory *dir, const char *key, uint64_t offset,
                     char *bytes, size_t length, struct capstan_stat *now_out)
{
    if (offset == 0 && (dir->reading.fd = open_beneath(&dir->repo, key)) < 0)
        return -errno;
    for (size_t done = 0; done < length;) {
        ssize_t n = pread(dir->reading.fd, bytes + done, length - done,
                          (off_t)(offset + done));

        if (n <= 0)
            return n < 0 ? -errno : -ESTALE;
        done += (size_t)n;
    }
    return side_fstat(dir->reading.fd, now_out);
}

/* As read_here(); -ESTALE also if the path is another file's by now. */
static int read_there(struct directory *dir, const char *path, uint64_t offset,
                      char *bytes, size_t length, struct capstan_stat *now_out)
{
    size_t done = 0;
    int rc = 0;

    if (offset == 0)
        rc = capstan_file_open(dir->side.session, path,
                               CAPSTAN_OPEN_READ | CAPSTAN_OPEN_NOFOLLOW, NULL,
                               &dir->reading.file);
    if (rc == 0 && length > 0)
        rc = capstan_file_read(dir->reading.file, offset, bytes, length, &done);
    if (rc == 0)
        rc = side_stat(&dir->side, path, false, now_out);
    if (rc == 0 &&
        (done < length || capstan_file_ino(dir->reading.file) != now_out->ino))
        return -ESTALE;
    return rc;
}

static int directory_read(struct repo *repo, struct repo_entry *entry,
                          uint64_t offset, void *bytes, size_t length)
{
    struct directory *dir = (struct directory *)repo;
    struct capstan_stat st = {.ino = 0};
    struct repo_entry now;
    char path[PATH_MAX];
    int rc = repo_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    if (offset == 0)
        close_file(&dir->reading);
    rc = dir->side.session != NULL
             ? read_there(dir, path, offset, bytes, length, &st)
             : read_here(dir, entry->key, offset, bytes, length, &st);
    if (rc == -ENOTDIR || rc == -ELOOP)
        return repo_fail(repo, -ESTALE, entry->key,
                         "a symbolic link or a file is in its way");
    if (rc != 0 && rc != -ENOENT && rc != -ESTALE)
        return check(dir, rc, entry->key);
    now = entry_of(entry->key, &st);
    return rc == 0 && repo_is_same_version(entry, &now)
               ? 0
               : repo_fail_changed(repo, entry->key);
}

/* Some file systems cannot sync a directory, nor can anyone an unreadable one.
 */
static int sync_parent(const struct directory *dir, const char *path)
{
    char parent[PATH_MAX];
    int fd, rc;

    if (dir->side.session != NULL || strchr(path, '/') == NULL)
        return 0;
    snprintf(parent, sizeof(parent), "%s", path);
    strrchr(parent, '/')[1] = '\0';
    fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return errno == EACCES ? 0 : -errno;
    rc = fsync(fd) == 0 || errno == EINVAL ? 0 : -errno;
    close(fd);
    return rc;
}

/* In the cluster, one that the final name's target keeps: the rename then
 * concerns no other. */
static int name_temporary(struct directory *dir, const char *key,
                          const char *path)
{
    struct capstan_session *session = dir->side.session;
    char name[NAME_MAX + 1];
    unsigned tries = 0;
    uint64_t parent;
    int rc;

    if (session == NULL)
        return repo_temporary_path(&dir->repo, key, dir->temporary);
    rc = check(dir, capstan_resolve_parent(session, path, &parent, name), key);
    while (rc == 0) {
        rc = repo_temporary_path(&dir->repo, key, dir->temporary);
        if (rc != 0 || ++tries == NAME_TRIES ||
            capstan_name_target(session, parent,
                                strrchr(dir->temporary, '/') + 1) ==
                capstan_name_target(session, parent, name))
            break;
    }
    return rc;
}

static int publish(struct directory *dir, const char *path)
{
    int rc;

    if (dir->side.session != NULL)
        rc = capstan_rename(dir->side.session, dir->temporary, path, 0);
    else
        rc = rename(dir->temporary, path) == 0 ? 0 : -errno;
    if (rc != 0)
        return rc;
    dir->temporary[0] = '\0';
    return sync_parent(dir, path);
}

static int write_here(struct directory *dir, const struct repo_entry *entry,
                      uint64_t offset, const char *bytes, size_t length)
{
    const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
                                     clock_timespec(entry->mtime_ns)};
    int fd;

    if (offset == 0)
        dir->writing.fd =
            open(dir->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                 entry->mode);
    if ((fd = dir->writing.fd) < 0)
        return -errno;
    for (size_t done = 0; done < length;) {
        ssize_t n = write(fd, bytes + done, length - done);

        if (n < 0)
            return -errno;
        done += (size_t)n;
    }
    if (offset + length < entry->size)
        return 0;
    return futimens(fd, times) == 0 && fsync(fd) == 0 ? 0 : -errno;
}

/* The file is synced when it is closed. */
static int write_there(struct directory *dir, const struct repo_entry *entry,
                       uint64_t offset, const char *bytes, size_t length)
{
    const struct capstan_layout layout = {
        .mode = entry->mode != 0 ? entry->mode : CAPSTAN_MODE_EXACT};
    const struct capstan_change change = {.valid = CAPSTAN_SET_MTIME,
                                          .mtime_ns = entry->mtime_ns};
    size_t done;
    int rc = 0;

    if (offset == 0)
        rc = capstan_file_open(dir->side.session, dir->temporary,
                               CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE |
                                   CAPSTAN_OPEN_EXCL,
                               &layout, &dir->writing.file);
    if (rc == 0 && length > 0)
        rc = capstan_file_write(dir->writing.file, offset, bytes, length, &done);
    if (rc != 0 || offset + length < entry->size)
        return rc;
    return capstan_inode_setattr(
        dir->side.session, capstan_file_ino(dir->writing.file), &change, NULL);
}

static int directory_write(struct repo *repo, const struct repo_entry *entry,
                           uint64_t offset, const void *bytes, size_t length)
{
    struct directory *dir = (struct directory *)repo;
    char path[PATH_MAX];
    int rc = repo_path(repo, entry->key, path);

    if (rc == 0 && offset == 0)
        rc = name_temporary(dir, entry->key, path);
    if (rc != 0)
        return rc;
    rc = dir->side.session != NULL
             ? write_there(dir, entry, offset, bytes, length)
             : write_here(dir, entry, offset, bytes, length);
    if (rc == 0 && offset + length == entry->size &&
        (rc = close_file(&dir->writing)) == 0)
        rc = publish(dir, path);
    return check(dir, rc, entry->key);
}

static void directory_abort(struct repo *repo)
{
    struct directory *dir = (struct directory *)repo;

    close_file(&dir->writing);
    if (dir->temporary[0] != '\0')
        side_unlink(&dir->side, dir->temporary);
    dir->temporary[0] = '\0';
}

static int make_directory(struct directory *dir, const char *path,
                          uint32_t mode)
{
    int rc = side_mkdir(&dir->side, path, mode);

    return rc == 0 ? sync_parent(dir, path) : rc == -EEXIST ? 0 : rc;
}

/* @param path  ends in a slash. */
static int make_top(struct directory *dir, char *path, uint32_t mode)
{
    int rc = 0;

    for (char *end = path; rc == 0 && (end = strchr(end + 1, '/')) != NULL;
         *end = '/') {
        *end = '\0';
        rc = make_directory(dir, path, end[1] == '\0' ? mode : 0777);
    }
    return rc;
}

static int directory_make(struct repo *repo, const struct repo_entry *entry)
{
    struct directory *dir = (struct directory *)repo;
    uint32_t mode = entry->mode | 0700;
    char path[PATH_MAX];
    int rc = repo_path(repo, entry->key, path);

    if (rc != 0)
        return rc;
    if (*entry->key == '\0')
        return check(dir, make_top(dir, path, mode), "");
    if (entry->type != REPO_SYMLINK)
        return check(dir, make_directory(dir, path, mode), entry->key);
    if ((rc = name_temporary(dir, entry->key, path)) != 0)
        return rc;
    rc = side_symlink(&dir->side, entry->text, dir->temporary);
    rc = check(dir, rc == 0 ? publish(dir, path) : rc, entry->key);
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
    close_file(&((struct directory *)repo)->reading);
    free(repo);
}

static const struct repo_ops ops = {.list = directory_list,
                                    .stat = directory_stat,
                                    .read = directory_read,
                                    .write = directory_write,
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
    dir->reading.fd = dir->writing.fd = -1;
    return &dir->repo;
}
