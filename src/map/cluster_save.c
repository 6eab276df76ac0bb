/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Replaces a cluster file atomically: write a temporary file, sync, rename.
 * The file keeps its rights.
 */
#include "map/cluster.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/textfile.h"

#define ACCESS_ACL "system.posix_acl_access"

/* Copy a file's ACL. If it has none, remove the one that `fd` has inherited. */
static int copy_acl(const char *path, int fd)
{
    char *acl = mem_calloc(1, XATTR_SIZE_MAX);
    ssize_t len;
    int rc;

    if (acl == NULL)
        return -ENOMEM;
    len = getxattr(path, ACCESS_ACL, acl, XATTR_SIZE_MAX);
    if (len >= 0)
        rc = fsetxattr(fd, ACCESS_ACL, acl, (size_t)len, 0);
    else
        rc = errno == ENODATA ? fremovexattr(fd, ACCESS_ACL) : -1;
    rc = rc == 0 || errno == ENODATA || errno == ENOTSUP ? 0 : -errno;
    free(acl);
    return rc;
}

/* A user who may not keep the owner may still keep the group. */
static int copy_rights(const char *path, int fd)
{
    struct stat old;

    if (stat(path, &old) != 0)
        return 0;
    if (fchown(fd, old.st_uid, old.st_gid) != 0 &&
        (errno != EPERM || fchown(fd, (uid_t)-1, old.st_gid) != 0) &&
        errno != EPERM)
        return -errno;
    return fchmod(fd, old.st_mode & 0777) == 0 ? copy_acl(path, fd) : -errno;
}

static int write_next(const char *next, const char *path, const char *text)
{
    int fd =
        open(next, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0666);
    int rc;

    if (fd < 0)
        return -errno;
    rc = copy_rights(path, fd);
    if (rc == 0 && (dprintf(fd, "%s", text) < 0 || fsync(fd) != 0))
        rc = -errno;
    close(fd);
    return rc;
}

int cluster_save(const char *path, const char *text)
{
    return cluster_save_via(path, "new", text);
}

int cluster_save_via(const char *path, const char *suffix, const char *text)
{
    char real[PATH_MAX], next[PATH_MAX];
    int rc;

    if (realpath(path, real) == NULL)
        snprintf(real, sizeof(real), "%s", path);
    if (snprintf(next, sizeof(next), "%s.%s", real, suffix) >=
        (int)sizeof(next))
        return -ENAMETOOLONG;
    rc = write_next(next, real, text);
    if (rc == 0 && rename(next, real) != 0)
        rc = -errno;
    if (rc != 0)
        unlink(next);
    return rc != 0 ? rc : textfile_sync_name(real);
}
