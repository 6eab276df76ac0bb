/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The C library's functions that glibc before 2.34 does not export, as system
 * calls. On x86-64 and aarch64, the kernel's struct stat is glibc's.
 */
#include "preload/real.h"

#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

static int own_fstatat(int dir, const char *path, struct stat *attr, int flags)
{
    return (int)px_real()->syscall(SYS_newfstatat, dir, path, attr, flags);
}

static int own_stat(const char *path, struct stat *attr)
{
    return own_fstatat(AT_FDCWD, path, attr, 0);
}

static int own_lstat(const char *path, struct stat *attr)
{
    return own_fstatat(AT_FDCWD, path, attr, AT_SYMLINK_NOFOLLOW);
}

static int own_fstat(int fd, struct stat *attr)
{
    return (int)px_real()->syscall(SYS_fstat, fd, attr);
}

static int own_mknodat(int dir, const char *path, mode_t mode, dev_t rdev)
{
    return (int)px_real()->syscall(SYS_mknodat, dir, path, mode, rdev);
}

static int own_mknod(const char *path, mode_t mode, dev_t rdev)
{
    return own_mknodat(AT_FDCWD, path, mode, rdev);
}

static void own_closefrom(int first)
{
    for (long fd = sysconf(_SC_OPEN_MAX) - 1; fd >= first; fd--)
        px_real()->syscall(SYS_close, fd);
}

void px_real_complete(struct px_real *real)
{
#define COMPLETE(name) real->name = real->name != NULL ? real->name : own_##name
    COMPLETE(fstatat);
    COMPLETE(stat);
    COMPLETE(lstat);
    COMPLETE(fstat);
    COMPLETE(mknodat);
    COMPLETE(mknod);
    COMPLETE(closefrom);
}
