/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Faults of a repository, for a preloaded `capstan sync`. Files in the directory
 * $FAULTS steer them:
 *
 *     slow   opening a temporary file makes `waiting`, and lasts until that goes
 *     full   flushing a large file fails with ENOSPC
 *     kill   a rename shortens it by a byte; if it is empty, SIGKILL comes first
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static const char *path_of(const char *name)
{
    static thread_local char path[4096];

    snprintf(path, sizeof(path), "%s/%s", getenv("FAULTS"), name);
    return path;
}

static int has(const char *name)
{
    return access(path_of(name), F_OK) == 0;
}

int open(const char *path, int flags, ...)
{
    mode_t mode = 0;
    va_list args;
    int fd, code;

    va_start(args, flags);
    if (flags & O_CREAT)
        mode = va_arg(args, mode_t);
    va_end(args);
    fd = openat(AT_FDCWD, path, flags, mode);
    code = errno;
    if (fd >= 0 && (flags & O_WRONLY) &&
        strstr(path, "/.capstan-sync-") != NULL && has("slow"))
        for (close(creat(path_of("waiting"), 0600));
             has("waiting") && has("slow");)
            usleep(20000);
    errno = code;
    return fd;
}

[[gnu::alias("open")]] int open64(const char *path, int flags, ...);

int fsync(int fd)
{
    struct stat st;

    if (!has("full") || fstat(fd, &st) != 0 || st.st_size < 100000)
        return 0;
    errno = ENOSPC;
    return -1;
}

int renameat2(int from_fd, const char *from, int to_fd, const char *to,
              unsigned flags)
{
    struct stat st;

    if (stat(path_of("kill"), &st) == 0 &&
        truncate(path_of("kill"), st.st_size - 1) != 0) {
        unlink(path_of("kill"));
        raise(SIGKILL);
    }
    return (int)syscall(SYS_renameat2, from_fd, from, to_fd, to, flags);
}

int rename(const char *from, const char *to)
{
    return renameat2(AT_FDCWD, from, AT_FDCWD, to, 0);
}
