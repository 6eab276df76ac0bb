/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Preloaded into `capstan sync`, this lets commit_model.py step through an
 * export. Each call that changes the repository first sends the line
 *
 *     NODE CALL FD OFFSET LENGTH
 *
 * to the socket $GATE, and waits for a byte. Without that byte the process dies,
 * and with a 'q' the call fails at a quota.
 * $GATE_NODE names its node, and the repository lies below $GATE_TOP. Flushes
 * do nothing here: the model keeps track of the bytes that a death would lose.
 */
#undef _FORTIFY_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#define NEXT(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

static bool is_sync;

/* The other processes of `capstan run` inherit this library too. */
[[gnu::constructor]] static void begin(int argc, char **argv)
{
    is_sync = argc > 1 && strcmp(argv[1], "sync") == 0;
}

/* @return false if the call must fail. */
static bool ask(const char *call, int fd, long long offset, size_t length)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int code = errno, gate;
    char line[200];
    ssize_t got;

    if (!is_sync)
        return true;
    gate = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    snprintf(address.sun_path + 1, sizeof(address.sun_path) - 1, "%s",
             getenv("GATE"));
    snprintf(line, sizeof(line), "%s %s %d %lld %zu", getenv("GATE_NODE"), call,
             fd, offset, length);
    if (connect(gate, (struct sockaddr *)&address, sizeof(address)) != 0 ||
        NEXT(send)(gate, line, strlen(line), MSG_NOSIGNAL) < 0)
        raise(SIGKILL);
    while ((got = recv(gate, line, 1, 0)) != 1)
        if (got == 0 || errno != EINTR)
            raise(SIGKILL);
    close(gate);
    errno = *line == 'q' ? EDQUOT : code;
    return *line != 'q';
}

static bool is_below_top(const char *path)
{
    const char *top = getenv("GATE_TOP");

    return strncmp(path, top, strlen(top)) == 0;
}

static bool is_in_repository(int fd)
{
    char link[40], path[4096] = "";

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    return is_sync && readlink(link, path, sizeof(path) - 1) > 0 &&
           is_below_top(path);
}

ssize_t write(int fd, const void *bytes, size_t length)
{
    struct stat st;

    if (is_in_repository(fd) && fstat(fd, &st) == 0 &&
        !ask("write", fd,
             fcntl(fd, F_GETFL) & O_APPEND ? st.st_size
                                           : lseek(fd, 0, SEEK_CUR),
             length))
        return -1;
    return NEXT(write)(fd, bytes, length);
}

ssize_t pwrite(int fd, const void *bytes, size_t length, off_t offset)
{
    if (is_in_repository(fd) && !ask("write", fd, offset, length))
        return -1;
    return NEXT(pwrite)(fd, bytes, length, offset);
}

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset)
{
    return pwrite(fd, bytes, length, offset);
}

int ftruncate(int fd, off_t size)
{
    if (is_in_repository(fd))
        ask("ftruncate", fd, size, 0);
    return NEXT(ftruncate)(fd, size);
}

int ftruncate64(int fd, off64_t size)
{
    return ftruncate(fd, size);
}

int open(const char *path, int flags, ...)
{
    mode_t mode = 0;
    va_list args;

    va_start(args, flags);
    if (flags & O_CREAT)
        mode = va_arg(args, mode_t);
    va_end(args);
    if (is_sync && (flags & O_CREAT) && is_below_top(path) &&
        !ask("create", -1, 0, 0))
        return -1;
    return NEXT(open)(path, flags, mode);
}

[[gnu::alias("open")]] int open64(const char *path, int flags, ...);

/* A request to S3 begins with its method. */
ssize_t send(int fd, const void *bytes, size_t length, int flags)
{
    static const char *const methods[] = {"PUT /", "POST /", "DELETE /"};

    for (unsigned i = 0; i < 3; i++)
        if (length > 8 && memcmp(bytes, methods[i], strlen(methods[i])) == 0)
            ask("request", -1, 0, 0);
    return NEXT(send)(fd, bytes, length, flags);
}

#define FLUSH(name)                                                            \
    int name(int fd)                                                           \
    {                                                                          \
        if (!is_in_repository(fd))                                             \
            return NEXT(name)(fd);                                             \
        ask(#name, fd, 0, 0);                                                  \
        return 0;                                                              \
    }

FLUSH(fsync)
FLUSH(fdatasync)
FLUSH(syncfs)

/* `path` is the name that the call makes or removes. */
#define STEP(name, path, parameters, arguments)                                \
    int name parameters                                                        \
    {                                                                          \
        if (is_sync && (*path != '/' || is_below_top(path)) &&                 \
            !ask(#name, -1, 0, 0))                                             \
            return -1;                                                         \
        return NEXT(name) arguments;                                           \
    }

typedef const char *text;

STEP(mkdir, a, (text a, mode_t mode), (a, mode))
STEP(mkdirat, a, (int at, text a, mode_t mode), (at, a, mode))
STEP(rmdir, a, (text a), (a))
STEP(unlink, a, (text a), (a))
STEP(unlinkat, a, (int at, text a, int how), (at, a, how))
STEP(symlink, b, (text a, text b), (a, b))
STEP(symlinkat, b, (text a, int to, text b), (a, to, b))
STEP(link, b, (text a, text b), (a, b))
STEP(linkat, b, (int at, text a, int to, text b, int how), (at, a, to, b, how))
STEP(rename, b, (text a, text b), (a, b))
STEP(renameat, b, (int at, text a, int to, text b), (at, a, to, b))
STEP(renameat2, b, (int at, text a, int to, text b, unsigned how),
     (at, a, to, b, how))
