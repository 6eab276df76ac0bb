/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/device/uncache.h"

#include <fcntl.h>
#include <ftw.h>
#include <unistd.h>

#define DIRECTORIES 16 /* open at a time */

static int drop(const char *path, const struct stat *st, int type,
                struct FTW *at)
{
    int fd;

    fd = type == FTW_F ? open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW) : -1;
    if (fd < 0)
        return 0;
    posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    close(fd);
    return 0;
}

void uncache(const char *directory)
{
    nftw(directory, drop, DIRECTORIES, FTW_PHYS | FTW_MOUNT);
}
