/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A directory as a repository. A file is written under a temporary name, synced
 * and renamed; then its directory is synced, for the source may go next.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "repository/repository.h"

struct posix {
    struct repo repo; /* first */
    int read_fd;
    int write_fd;
    char temporary[PATH_MAX]; /* "": none */
};

static int fail(struct repo *repo, const char *key)
{
    int code = errno;

    return repo_fail(repo, -code, key, "%s", strerror(code));
}

static int close_fd(int *fd_p)
{
    int rc = *fd_p >= 0 ? close(*fd_p) : 0;

    *fd_p = -1;
    return rc;
}

static struct repo_entry entry_of(const char *key, const struct stat *st)
{
    return (struct repo_entry){.key = key,
                               .text = "",
                               .type = S_ISREG(st->st_mode)   ? REPO_FILE
                                       : S_ISDIR(st->st_mode) ? REPO_DIRECTORY
                                       : S_ISLNK(st->st_mode) ? REPO_SYMLINK
                                                              : REPO_SPECIAL,
                               .mode = st->st_mode & 0777,
                               .size = (uint64_t)st->st_size,
                               .ino = st->st_ino,
                               .mtime_ns = clock_stamp(&st->st_mtim)};
}

struct lister {
    struct repo *repo;
    repo_found_fn *found;
    void *ctx;
    char key[PATH_MAX];
    char scratch[PATH_MAX];
};

static int list_directory(struct lister *lister);

/* Entries that were removed since readdir() are left out. */
static int list_entry(struct lister *lister, int dir_fd, const char *name)
{
    struct repo_entry entry;
    struct stat st;
    int rc;

    if (fstatat(dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) != 0)
        return errno == ENOENT ? 0 : fail(lister->repo, lister->key);
    entry = entry_of(lister->key, &st);
    if (entry.type == REPO_SYMLINK) {
        ssize_t len = readlinkat(dir_fd, name, lister->scratch, PATH_MAX - 1);

        if (len < 0)
            return errno == ENOENT ? 0 : fail(lister->repo, lister->key);
        lister->scratch[len] = '\0';
        entry.text = lister->scratch;
    }
    rc = lister->found(lister->ctx, &entry);
    if (rc == 0 && entry.type == REPO_DIRECTORY)
        rc = list_directory(lister);
    return rc == -ENOENT ? 0 : rc;
}

/* The depth is bounded by the longest path. */
static int list_directory(struct lister *lister)
{
    size_t len = strlen(lister->key), room = PATH_MAX - len;
    int rc = repo_path(lister->repo, lister->key, lister->scratch);
    const struct dirent *found;
    DIR *dir;

    if (rc != 0)
        return rc;
    dir = opendir(lister->scratch);
    if (dir == NULL)
        return fail(lister->repo, lister->key);
    while (rc == 0 && (errno = 0, found = readdir(dir)) != NULL) {
        if (!repo_key_is_valid(found->d_name))
            continue;
        if ((size_t)snprintf(lister->key + len, room, "%s%s",
                             len > 0 ? "/" : "", found->d_name) < room)
            rc = list_entry(lister, dirfd(dir), found->d_name);
        else
            rc = repo_fail(lister->repo, -ENAMETOOLONG, lister->key, "%s",
                           strerror(ENAMETOOLONG));
        if (rc == -EACCES && lister->repo->pass_over != NULL) {
            lister->repo->pass_over(lister->repo->pass_over_ctx, lister->repo);
            rc = 0;
        }
        lister->key[len] = '\0';
    }
    if (rc == 0 && errno != 0)
        rc = fail(lister->repo, lister->key);
    closedir(dir);
    return rc;
}

static int posix_list(struct repo *repo, repo_found_fn *found, void *ctx)
{
    struct lister lister = {.repo = repo, .found = found, .ctx = ctx};

    return list_directory(&lister);
}

static int posix_stat(struct repo *repo, struct repo_entry *entry)
{
    char path[PATH_MAX];
    struct stat st;

    if (repo_path(repo, entry->key, path) != 0)
        return -ENAMETOOLONG;
    if (lstat(path, &st) != 0)
        return fail(repo, entry->key);
    *entry = entry_of(entry->key, &st);
    return 0;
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

static int posix_read(struct repo *repo, struct repo_entry *entry,
                      uint64_t offset, void *bytes, size_t length)
{
    struct posix *posix = (struct posix *)repo;
    struct repo_entry now;
    struct stat st;
    size_t done = 0;
    ssize_t n = 1;

    if (offset == 0) {
        close_fd(&posix->read_fd);
        posix->read_fd = open_beneath(repo, entry->key);
        if (posix->read_fd < 0 && (errno == ENOTDIR || errno == ELOOP))
            return repo_fail(repo, -ESTALE, entry->key,
                             "a symbolic link or a file is in its way");
        if (posix->read_fd < 0)
            return errno == ENOENT ? repo_fail_changed(repo, entry->key)
                                   : fail(repo, entry->key);
    }
    while (done < length &&
           (n = pread(posix->read_fd, (char *)bytes + done, length - done,
                      (off_t)(offset + done))) > 0)
        done += (size_t)n;
    if (n < 0 || fstat(posix->read_fd, &st) != 0)
        return fail(repo, entry->key);
    now = entry_of(entry->key, &st);
    if (done < length || !repo_is_same_version(entry, &now))
        return repo_fail_changed(repo, entry->key);
    return 0;
}

/* Some file systems cannot sync a directory, nor can anyone an unreadable one.
 */
static int sync_parent(const char *path)
{
    char parent[PATH_MAX];
    int fd, rc;

    snprintf(parent, sizeof(parent), "%s", path);
    strrchr(parent, '/')[1] = '\0';
    fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return errno == EACCES ? 0 : -1;
    rc = fsync(fd) == 0 || errno == EINVAL ? 0 : -1;
    close(fd);
    return rc;
}

static int publish(struct posix *posix, const char *key)
{
    char path[PATH_MAX];

    if (repo_path(&posix->repo, key, path) != 0)
        return -ENAMETOOLONG;
    if (rename(posix->temporary, path) != 0)
        return fail(&posix->repo, key);
    posix->temporary[0] = '\0';
    return sync_parent(path) == 0 ? 0 : fail(&posix->repo, key);
}

static int posix_write(struct repo *repo, const struct repo_entry *entry,
                       uint64_t offset, const void *bytes, size_t length)
{
    struct posix *posix = (struct posix *)repo;
    const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
                                     clock_timespec(entry->mtime_ns)};

    if (offset == 0) {
        if (repo_temporary_path(repo, entry->key, posix->temporary) != 0)
            return -ENAMETOOLONG;
        posix->write_fd =
            open(posix->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                 entry->mode);
        if (posix->write_fd < 0)
            return fail(repo, entry->key);
    }
    for (size_t done = 0; done < length;) {
        ssize_t n =
            write(posix->write_fd, (const char *)bytes + done, length - done);

        if (n < 0)
            return fail(repo, entry->key);
        done += (size_t)n;
    }
    if (offset + length < entry->size)
        return 0;
    if (futimens(posix->write_fd, times) != 0 || fsync(posix->write_fd) != 0 ||
        close_fd(&posix->write_fd) != 0)
        return fail(repo, entry->key);
    return publish(posix, entry->key);
}

static void posix_abort(struct repo *repo)
{
    struct posix *posix = (struct posix *)repo;

    close_fd(&posix->write_fd);
    if (posix->temporary[0] != '\0')
        unlink(posix->temporary);
    posix->temporary[0] = '\0';
}

static int make_directory(struct repo *repo, const char *path, uint32_t mode,
                          const char *key)
{
    if (mkdir(path, mode) != 0)
        return errno == EEXIST ? 0 : fail(repo, key);
    return strchr(path, '/') == NULL || sync_parent(path) == 0 ? 0
                                                               : fail(repo, key);
}

static int posix_make(struct repo *repo, const struct repo_entry *entry)
{
    struct posix *posix = (struct posix *)repo;
    int rc;

    if (entry->type != REPO_SYMLINK)
        return repo_make_directory(repo, entry, make_directory);
    rc = repo_temporary_path(repo, entry->key, posix->temporary);
    if (rc == 0)
        rc = symlink(entry->text, posix->temporary) == 0
                 ? publish(posix, entry->key)
                 : fail(repo, entry->key);
    posix_abort(repo);
    return rc;
}

static int posix_remove(struct repo *repo, const struct repo_entry *entry)
{
    char path[PATH_MAX];

    if (repo_path(repo, entry->key, path) != 0)
        return -ENAMETOOLONG;
    if ((entry->type == REPO_DIRECTORY ? rmdir(path) : unlink(path)) == 0)
        return 0;
    return errno == ENOENT ? 0 : fail(repo, entry->key);
}

static struct repo *posix_clone(const struct repo *repo)
{
    return repo_posix_open(repo->top);
}

static void posix_close(struct repo *repo)
{
    posix_abort(repo);
    close_fd(&((struct posix *)repo)->read_fd);
    free(repo);
}

static const struct repo_ops ops = {.list = posix_list,
                                    .stat = posix_stat,
                                    .read = posix_read,
                                    .write = posix_write,
                                    .abort = posix_abort,
                                    .make = posix_make,
                                    .remove = posix_remove,
                                    .clone = posix_clone,
                                    .close = posix_close};

struct repo *repo_posix_open(const char *path)
{
    struct posix *posix = mem_calloc(1, sizeof(*posix));

    if (posix == NULL)
        return NULL;
    repo_init(&posix->repo, &ops, path);
    posix->read_fd = posix->write_fd = -1;
    return &posix->repo;
}
