/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lists and reads a dataset's files for the check of its index: local files by
 * POSIX, and the others through the caller.
 */
#include "loader/plan/stale.h"

#include "base/hash.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int64_t time_of(const struct stat *stat)
{
    int64_t ns;

    return ckd_mul(&ns, stat->st_mtim.tv_sec, 1'000'000'000) ||
                   ckd_add(&ns, ns, stat->st_mtim.tv_nsec)
               ? 0
               : ns;
}

/* A name that cannot be asked for is left to the caller's read. */
static int64_t visit(DIR *directory, const struct dirent *entry,
                     capstan_listed_fn *each, void *ctx)
{
    const char *name = entry->d_name;
    int64_t rc = entry->d_type == DT_REG ? each(ctx, name, 0, -1, 0) : 1;
    struct stat stat;

    if (rc <= 0)
        return rc;
    if (fstatat(dirfd(directory), name, &stat, 0) != 0)
        return 0;
    if (S_ISDIR(stat.st_mode))
        return each(ctx, name, stat.st_ino + hash_ino(stat.st_dev), 0, 0);
    return S_ISREG(stat.st_mode)
               ? each(ctx, name, 0, stat.st_size, time_of(&stat))
               : 0;
}

static int list_local(const char *path, capstan_listed_fn *each, void *ctx)
{
    DIR *directory = opendir(path);
    const struct dirent *entry;
    int rc = 0;

    if (directory == nullptr)
        return -errno;
    while (rc == 0) {
        errno = 0;
        if ((entry = readdir(directory)) == nullptr) {
            rc = -errno;
            break;
        }
        rc = (int)visit(directory, entry, each, ctx);
    }
    closedir(directory);
    return rc;
}

int stale_list(const struct capstan_sources *where, const char *name,
               capstan_listed_fn *each, void *ctx)
{
    char *path = index_path(where->dataset, name);
    int rc;

    if (path == nullptr)
        return -ENOMEM;
    if (strncasecmp(path, "capstan:", 8) != 0)
        rc = list_local(index_has_prefix(path) ? strchr(path, ':') + 1 : path,
                        each, ctx);
    else
        rc = where->list != nullptr ? where->list(where->ctx, path, each, ctx)
                                    : -ENOTSUP;
    free(path);
    return rc;
}

static int read_local(const char *path, uint64_t offset, char *buffer,
                      size_t length, uint64_t *size_out)
{
    int file = open(path, (length > 0 ? O_RDONLY : O_PATH) | O_CLOEXEC), rc = 0;
    struct stat stat;
    ssize_t got = 1;

    if (file < 0)
        return -errno;
    for (size_t done = 0; done < length && got > 0; done += (size_t)got)
        got = pread(file, buffer + done, length - done, (off_t)(offset + done));
    if (got < 0 || fstat(file, &stat) != 0)
        rc = -errno;
    else
        *size_out = (uint64_t)stat.st_size;
    close(file);
    return rc;
}

int stale_read(const struct capstan_sources *where, const char *name,
               uint64_t offset, void *buffer, size_t length, uint64_t *size_out)
{
    char *path = index_path(where->dataset, name);
    int rc;

    if (path == nullptr)
        return -ENOMEM;
    if (!index_has_prefix(path))
        rc = read_local(path, offset, buffer, length, size_out);
    else if (where->read != nullptr)
        rc = where->read(where->ctx, path, offset, buffer, length, size_out);
    else
        rc = -ENOTSUP;
    free(path);
    return rc;
}

int64_t stale_index_time(const struct capstan_sources *where)
{
    char *path = index_path(where->dataset, where->index);
    struct stat found;
    bool is_local =
        path != nullptr && !index_has_prefix(path) && stat(path, &found) == 0;

    free(path);
    return is_local ? time_of(&found) : INT64_MIN;
}
