/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * For LD_PRELOAD: kills a server at its KILLED_AT-th sync of a name store's log.
 * Each durable transaction is one such sync, and has been written by then.
 */
#include <fnmatch.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd)
{
    static atomic_long count;
    const char *last = getenv("KILLED_AT");
    char link[32], path[PATH_MAX] = "";

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    if (last != nullptr && readlink(link, path, sizeof(path) - 1) > 0 &&
        fnmatch("*/names/*.log", path, 0) == 0 &&
        ++count == strtol(last, nullptr, 10))
        kill(getpid(), SIGKILL);
    return (int)syscall(SYS_fdatasync, fd);
}
