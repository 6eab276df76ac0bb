/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The C library's functions that glibc before 2.34 does not export, as system
 * calls. On x86-64 and aarch64, the kernel's struct stat is glibc's.
 */
#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <gnu/libc-version.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>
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

static int own_statx(int dir, const char *path, int flags, unsigned mask,
                     struct statx *out)
{
    return (int)px_real()->syscall(SYS_statx, dir, path, flags, mask, out);
}

static int own_renameat2(int from_dir, const char *from, int to_dir,
                         const char *to, unsigned flags)
{
    return (int)px_real()->syscall(flags != 0 ? SYS_renameat2 : SYS_renameat,
                                   from_dir, from, to_dir, to, flags);
}

static int own_memfd_create(const char *name, unsigned flags)
{
    return (int)px_real()->syscall(SYS_memfd_create, name, flags);
}

static ssize_t own_copy_file_range(int in, off_t *in_at, int out, off_t *out_at,
                                   size_t len, unsigned flags)
{
    return px_real()->syscall(SYS_copy_file_range, in, in_at, out, out_at, len,
                              flags);
}

void *px_real_substitute(const char *name)
{
#define OWN(name)                                                              \
    {                                                                          \
        #name, (void *)own_##name                                              \
    }
    static const struct {
        const char *name;
        void *function;
    } all[] = {OWN(fstatat),      OWN(stat),           OWN(lstat),
               OWN(fstat),        OWN(mknodat),        OWN(mknod),
               OWN(closefrom),    OWN(statx),          OWN(renameat2),
               OWN(memfd_create), OWN(copy_file_range)};

    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        if (strcmp(all[i].name, name) == 0)
            return all[i].function;
    return NULL;
}

/* For base/mem.c, and not exported: glibc has it since 2.26. */
__asm__(".hidden reallocarray");
void *reallocarray(void *old, size_t count, size_t size)
{
    if (!ckd_mul(&size, count, size))
        return realloc(old, size);
    errno = ENOMEM;
    return NULL;
}

#pragma weak gnu_get_libc_version

bool px_is_glibc(void)
{
    return gnu_get_libc_version != NULL;
}
