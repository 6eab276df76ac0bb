/* SPDX-License-Identifier: BSD-3-Clause */
/* glibc 2.32's flag, from the kernel's count of threads. Without /proc, the
 * process is taken to have several. */
#ifndef CAPSTAN_OLD_GLIBC_SINGLE_THREADED_H
#define CAPSTAN_OLD_GLIBC_SINGLE_THREADED_H

#include <sys/stat.h>

static inline int old_is_single_threaded(void)
{
    struct stat tasks;

    return stat("/proc/self/task", &tasks) == 0 && tasks.st_nlink == 3;
}

#define __libc_single_threaded old_is_single_threaded()

#endif
