/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Here or there: each call is a system call or the library's, no more.
 */
#include "transfer/fs/side.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <capstan/error.h>
#include <capstan/inode.h>

#include "base/clock.h"
#include "transfer/fs/fs.h"
#include "console/tool.h"

static int result(int rc)
{
    return rc < 0 ? -errno : 0;
}

static const struct {
    enum capstan_type type;
    mode_t mode;
} types[] = {
    {CAPSTAN_FILE, S_IFREG},    {CAPSTAN_DIRECTORY, S_IFDIR},
    {CAPSTAN_SYMLINK, S_IFLNK}, {CAPSTAN_FIFO, S_IFIFO},
    {CAPSTAN_SOCKET, S_IFSOCK}, {CAPSTAN_CHAR, S_IFCHR},
    {CAPSTAN_BLOCK, S_IFBLK},
};
#define TYPES (sizeof(types) / sizeof(types[0]))

static mode_t mode_of(enum capstan_type type)
{
    for (size_t i = 0; i < TYPES; i++)
        if (types[i].type == type)
            return types[i].mode;
    return 0;
}

static enum capstan_type type_of(mode_t mode)
{
    for (size_t i = 0; i < TYPES; i++)
        if (types[i].mode == (mode & S_IFMT))
            return types[i].type;
    return CAPSTAN_FILE;
}

static bool is_device(enum capstan_type type)
{
    return type == CAPSTAN_CHAR || type == CAPSTAN_BLOCK;
}

static void convert(const struct stat *from, struct capstan_stat *to)
{
    *to = (struct capstan_stat){.ino = from->st_ino,
                                .type = type_of(from->st_mode),
                                .mode = from->st_mode & 07777,
                                .uid = from->st_uid,
                                .gid = from->st_gid,
                                .nlink = (uint32_t)from->st_nlink,
                                .size = (uint64_t)from->st_size,
                                .atime_ns = clock_stamp(&from->st_atim),
                                .mtime_ns = clock_stamp(&from->st_mtim),
                                .ctime_ns = clock_stamp(&from->st_ctim),
                                .rdev = from->st_dev};
    if (is_device(to->type))
        to->rdev = from->st_rdev;
}

int side_stat(const struct side *side, const char *path, bool is_followed,
              struct capstan_stat *stat_out)
{
    struct stat stat_buf;
    int rc;

    if (side->session != NULL)
        return is_followed ? capstan_stat(side->session, path, stat_out)
                           : capstan_lstat(side->session, path, stat_out);
    rc = result(is_followed ? stat(path, &stat_buf) : lstat(path, &stat_buf));
    if (rc == 0)
        convert(&stat_buf, stat_out);
    return rc;
}

int side_fstat(int fd, struct capstan_stat *stat_out)
{
    struct stat stat_buf;
    int rc = result(fstat(fd, &stat_buf));

    if (rc == 0)
        convert(&stat_buf, stat_out);
    return rc;
}

/* Entries that were removed since readdir() are left out. */
static int each_here(const char *path, side_each_fn *each, void *ctx)
{
    DIR *dir = opendir(path);
    const struct dirent *entry;
    int rc = 0;

    if (dir == NULL)
        return -errno;
    while (rc == 0 && (errno = 0, entry = readdir(dir)) != NULL) {
        struct capstan_dirent found = {.name = entry->d_name, .has_size = true};
        struct stat st;

        if (strcmp(found.name, ".") == 0 || strcmp(found.name, "..") == 0)
            continue;
        if (fstatat(dirfd(dir), found.name, &st, AT_SYMLINK_NOFOLLOW) == 0) {
            convert(&st, &found.stat);
            rc = each(ctx, &found);
        } else if (errno != ENOENT) {
            rc = -errno;
        }
    }
    if (rc == 0)
        rc = -errno;
    closedir(dir);
    return rc;
}

int side_each(const struct side *side, const char *path, bool has_sizes,
              side_each_fn *each, void *ctx)
{
    struct capstan_dirent found;
    struct capstan_dir *dir;
    int rc, end = 0;

    if (side->session == NULL)
        return each_here(path, each, ctx);
    rc = capstan_dir_open(side->session, path, &dir);
    if (rc != 0)
        return rc;
    if (!has_sizes)
        capstan_dir_skip_sizes(dir);
    while (rc == 0 && (end = capstan_dir_read(dir, &found)) == 0)
        rc = each(ctx, &found);
    capstan_dir_close(&dir);
    return rc != 0 || end == -ENOENT ? rc : end;
}

static int collect(void *listing, const struct capstan_dirent *found)
{
    return listing_add(listing, found);
}

int side_list(const struct side *side, const char *path, bool has_sizes,
              struct listing *listing_out)
{
    int rc;

    *listing_out = (struct listing){.count = 0};
    rc = side_each(side, path, has_sizes, collect, listing_out);
    if (rc == 0)
        listing_sort(listing_out);
    else
        listing_fini(listing_out);
    return rc;
}

int side_mkdir(const struct side *side, const char *path, uint32_t mode,
               uint64_t names)
{
    if (side->session != NULL)
        return capstan_mkdir_for(side->session, path, mode, names, 0);
    return result(mkdir(path, mode));
}

int side_readlink(const struct side *side, const char *path, char *text,
                  size_t room)
{
    size_t len;
    ssize_t n;
    int rc = 0;

    if (side->session != NULL) {
        rc = capstan_readlink(side->session, path, text, room - 1, &len);
    } else {
        n = readlink(path, text, room - 1);
        rc = n < 0 ? -errno : 0;
        len = (size_t)n;
    }
    if (rc == 0)
        text[len] = '\0';
    return rc;
}

int side_symlink(const struct side *side, const char *text, const char *path)
{
    if (side->session != NULL)
        return capstan_symlink(side->session, text, path);
    return result(symlink(text, path));
}

int side_link(const struct side *side, const char *from, const char *to)
{
    if (side->session != NULL)
        return capstan_link(side->session, from, to);
    return result(link(from, to));
}

int side_mknod(const struct side *side, const char *path,
               const struct capstan_stat *stat_buf)
{
    uint64_t rdev = is_device(stat_buf->type) ? stat_buf->rdev : 0;

    if (side->session != NULL)
        return capstan_mknod(side->session, path, stat_buf->type,
                             stat_buf->mode & 0777, rdev);
    return result(
        mknod(path, mode_of(stat_buf->type) | (stat_buf->mode & 0777), rdev));
}

int side_chmod(const struct side *side, const char *path, uint32_t mode)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_MODE, .mode = mode};

    if (side->session != NULL)
        return capstan_setattr(side->session, path, 0, &change);
    return result(chmod(path, mode));
}

int side_set_mtime(const struct side *side, const char *path, int64_t mtime_ns)
{
    const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
                                     clock_timespec(mtime_ns)};
    struct capstan_change change = {.valid = CAPSTAN_SET_MTIME,
                                    .mtime_ns = mtime_ns};

    if (side->session != NULL)
        return capstan_setattr(side->session, path, CAPSTAN_NOFOLLOW, &change);
    return result(utimensat(AT_FDCWD, path, times, AT_SYMLINK_NOFOLLOW));
}

int side_xattr_get(const struct side_entry *from, const char *name, void *value,
                   size_t room, size_t *length_out)
{
    ssize_t length;

    if (from->side.session != NULL)
        return capstan_xattr_get(from->side.session, from->stat.ino, name,
                                 value, room, length_out);
    length = (from->stat.type == CAPSTAN_SYMLINK ? lgetxattr : getxattr)(
        from->path, name, value, room);
    *length_out = (size_t)length;
    return length >= 0 ? 0 : -errno;
}

int side_xattr_set(const struct side_target *to, const char *name,
                   const void *value, size_t length)
{
    uint64_t ino = to->ino;
    int rc = 0;

    if (to->session == NULL)
        return result(to->fd >= 0
                          ? fsetxattr(to->fd, name, value, length, 0)
                          : lsetxattr(to->path, name, value, length, 0));
    if (ino == 0)
        rc = capstan_resolve(to->session, to->path, CAPSTAN_NOFOLLOW, &ino);
    return rc == 0 ? capstan_xattr_set(to->session, ino, name, value, length, 0)
                   : rc;
}

int side_unlink(const struct side *side, const char *path)
{
    if (side->session != NULL)
        return capstan_unlink(side->session, path);
    return result(unlink(path));
}

int side_rmdir(const struct side *side, const char *path)
{
    if (side->session != NULL)
        return capstan_rmdir(side->session, path);
    return result(rmdir(path));
}

/* The library has no text for what the tools have found themselves. */
static bool is_own_cause(const struct side *side, int code)
{
    return side->session == NULL || code == -ENOMEM || code == -ENOLINK ||
           code == -ENAMETOOLONG || code == -ELOOP ||
           *capstan_session_error(side->session) == '\0' ||
           (code == -EDQUOT &&
            strstr(capstan_session_error(side->session), "quota") == NULL);
}

/* The library's texts are "[CALL] OBJECT: [... TARGET:] ERROR[: DETAILS]". */
const char *side_shared_cause(const struct side *side, int code)
{
    const char *text, *error, *target = NULL;

    if (is_own_cause(side, code))
        return strerror(capstan_errno(code));
    text = capstan_session_error(side->session);
    error = strstr(text, strerror(capstan_errno(code)));
    if (error == NULL)
        return text;
    for (; (text = strstr(text, "target ")) != NULL && text < error; text++)
        if (strncmp(text + 7 + strspn(text + 7, "0123456789"), " (", 2) == 0)
            target = text;
    return target != NULL ? target : error;
}

const char *side_cause(const struct side *side, int code)
{
    const char *text, *object, *cause;

    if (code == -ENOLINK)
        return "is a symbolic link that leads nowhere";
    if (code == -EDQUOT && side->session != NULL && is_own_cause(side, code))
        return "Disk quota exceeded: `capstan quota` shows the limit of bytes: "
               "remove files, and wait for the next scan";
    if (is_own_cause(side, code) || code == -EDQUOT)
        return side_shared_cause(side, code);
    text = capstan_session_error(side->session);
    object = *text == '/' ? text : strstr(text, FS_TEMPORARY);
    cause = object != NULL ? strstr(object, ": ") : NULL;
    return cause != NULL ? cause + 2 : text;
}

/* The library's text may begin with a temporary name. */
bool side_names(const struct side *side, const char *path, int code)
{
    return !is_own_cause(side, code) && code != -EDQUOT &&
           strstr(capstan_session_error(side->session), FS_TEMPORARY) == NULL &&
           strstr(capstan_session_error(side->session), path) != NULL;
}

int side_fail(const struct side *side, const char *path, int code)
{
    if (side_names(side, path, code))
        tool_session_error(side->session, path);
    else
        tool_error(path, "%s", side_cause(side, code));
    return -1;
}
