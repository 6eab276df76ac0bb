/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/syncfs.h"

#include "base/textfile.h"

#include <errno.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/utsname.h>
#include <sys/vfs.h>
#include <unistd.h>

#define FILES_MIN 8
/* Unwritten bytes of the whole machine that a sync may have to wait for. */
#define DIRTY_KIB (32u << 10)
#define DIRTY_KIB_A_FILE (2u << 10)

bool syncfs_is_reliable(int fd)
{
    unsigned major, minor;
    struct utsname kernel;
    struct statfs fs;

    if (uname(&kernel) != 0 || fstatfs(fd, &fs) != 0 ||
        sscanf(kernel.release, "%u.%u", &major, &minor) != 2)
        return false;
    return (major > 5 || (major == 5 && minor >= 8)) &&
           (fs.f_type == EXT4_SUPER_MAGIC || fs.f_type == XFS_SUPER_MAGIC ||
            (unsigned)fs.f_type == BTRFS_SUPER_MAGIC);
}

bool syncfs_pays(unsigned files)
{
    const char *dirty, *writeback;
    char text[2048];

    if (files < FILES_MIN ||
        textfile_read("/proc/meminfo", text, sizeof(text)) < 0)
        return false;
    dirty = strstr(text, "\nDirty:");
    writeback = strstr(text, "\nWriteback:");
    return dirty != NULL && writeback != NULL &&
           strtoull(strchr(dirty, ':') + 1, NULL, 10) +
                   strtoull(strchr(writeback, ':') + 1, NULL, 10) <=
               DIRTY_KIB + (unsigned long long)files * DIRTY_KIB_A_FILE;
}

/*
 * Call syncfs, then fsync to flush the device's cache. XFS does not flush it
 * for bytes that were only overwritten, and ext4 without a journal flushes it
 * before its last writes.
 */
int syncfs_run(int dir_fd, int file_fd)
{
    return syncfs(dir_fd) == 0 && fsync(file_fd) == 0 ? 0 : -errno;
}
