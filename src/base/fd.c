/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/fd.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <unistd.h>

#define LIMIT_MAX (1u << 24)

static atomic_int npeers;

int fd_keep(int fd)
{
    int moved;

    if (fd < 0 || fd >= FD_QUIET)
        return fd;
    moved = fcntl(fd, F_DUPFD_CLOEXEC, FD_QUIET);
    if (moved < 0)
        return fd;
    close(fd);
    return moved;
}

unsigned fd_limit(void)
{
    struct rlimit limit = {.rlim_cur = LIMIT_MAX};

    getrlimit(RLIMIT_NOFILE, &limit);
    return limit.rlim_cur < LIMIT_MAX ? (unsigned)limit.rlim_cur : LIMIT_MAX;
}

void fd_raise_limit(void)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return;
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
}

void fd_peers_add(int count)
{
    atomic_fetch_add_explicit(&npeers, count, memory_order_relaxed);
}

unsigned fd_peers(void)
{
    return (unsigned)atomic_load_explicit(&npeers, memory_order_relaxed);
}
