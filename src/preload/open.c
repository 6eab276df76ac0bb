/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Wrapped calls that make, copy and change descriptors.
 *
 * The kernel does the work on the memory file behind a descriptor of ours; what
 * is left for us is to keep the table in step. In a child of vfork, which has
 * its parent's memory, the table is the parent's and is left alone: what such a
 * child arranges for the program it executes, that program finds by itself.
 */
#include "preload/preload.h"

#include "base/linux.h"

#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/close_range.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <unistd.h>

#define TEMPORARY_TRIES 100
#define STATUS_FLAGS (O_APPEND | O_NONBLOCK | O_NOATIME | O_DIRECT)

static bool has_mode(int flags)
{
    return (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE;
}

/* Begin as open(2) does. Where a link leads to the prefix itself, the kernel would
 * make a file there. */
static void begin_open(struct px_way *way, int dir, const char *path, int flags)
{
    bool follows = !(flags & O_NOFOLLOW) && (flags & (O_CREAT | O_EXCL)) != (O_CREAT | O_EXCL);
    char text[2];

    px_begin(way, dir, path, (follows ? PX_FOLLOW : 0) | px_scheme_how(path, flags));
    if (follows && (flags & O_CREAT) && !way->is_ours && !way->is_known &&
        px_real()->readlinkat(dir, way->path, text, sizeof(text)) >= 0)
        px_begin(way, dir, path, PX_FOLLOW | PX_SURE);
}

static int open_at(int dir, const char *path, int flags, mode_t mode);

/* What the kernel has opened, or the file in the cluster that it stands for. */
static long open_behind(int fd, const char *path, int flags)
{
    char name[32];
    long rc;

    if (!px_fd_adopt(fd, path, name))
        return fd;
    rc = px_code(open_at(AT_FDCWD, name, flags & ~(O_CREAT | O_NOFOLLOW), 0));
    close(fd);
    return rc;
}

static int open_at(int dir, const char *path, int flags, mode_t mode)
{
    int saved_errno = errno;
    struct px_way way;
    long rc;

    begin_open(&way, dir, path, flags);
    do
        rc = way.is_ours ? px_open(&way, flags, mode)
                         : px_code(PX_MAKE(
                               px_real()->openat(dir, way.path, flags, mode)));
    while (px_leads_on(&way, &rc));
    if (!way.is_ours && px_fd_was_blank((int)rc)) {
        close((int)rc);
        return open_at(dir, path, flags, mode);
    }
    if (rc >= 0 && !way.is_ours)
        rc = open_behind((int)rc, way.path, flags);
    return (int)px_result(rc, saved_errno);
}

PX_EXPORT int openat(int dir, const char *path, int flags, ...)
{
    mode_t mode = 0;
    va_list args;

    va_start(args, flags);
    if (has_mode(flags))
        mode = va_arg(args, mode_t);
    va_end(args);
    return open_at(dir, path, flags, mode);
}

PX_EXPORT int open(const char *path, int flags, ...)
{
    mode_t mode = 0;
    va_list args;

    va_start(args, flags);
    if (has_mode(flags))
        mode = va_arg(args, mode_t);
    va_end(args);
    return open_at(AT_FDCWD, path, flags, mode);
}

PX_EXPORT int creat(const char *path, mode_t mode)
{
    return open_at(AT_FDCWD, path, O_CREAT | O_WRONLY | O_TRUNC, mode);
}

/* What programs call that were compiled with fortification. */
PX_EXPORT int __open_2(const char *path, int flags)
{
    return open_at(AT_FDCWD, path, flags, 0);
}

PX_EXPORT int __openat_2(int dir, const char *path, int flags)
{
    return open_at(dir, path, flags, 0);
}

__asm__(".globl open64\n.set open64, open\n"
        ".globl __open\n.set __open, open\n"
        ".globl __open64\n.set __open64, open\n"
        ".globl openat64\n.set openat64, openat\n"
        ".globl creat64\n.set creat64, creat\n"
        ".globl __open64_2\n.set __open64_2, __open_2\n"
        ".globl __openat64_2\n.set __openat64_2, __openat_2\n");

/* A random name in place of XXXXXX: no one of the kind is tried twice. */
static void fill(char *at)
{
    static const char letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
    unsigned char random[6];

    if (px_real()->syscall(SYS_getrandom, random, sizeof(random), 0) != sizeof(random))
        memset(random, (int)getpid(), sizeof(random));
    for (size_t i = 0; i < sizeof(random); i++)
        at[i] = letters[random[i] % (sizeof(letters) - 1)];
}

/* @return where XXXXXX stands, or NULL. */
static char *find_pattern(char *pattern, int suffix_len)
{
    size_t len = strlen(pattern);

    if (suffix_len < 0 || len < 6 + (size_t)suffix_len)
        return NULL;
    pattern += len - 6 - (size_t)suffix_len;
    return strncmp(pattern, "XXXXXX", 6) == 0 ? pattern : NULL;
}

PX_EXPORT int mkostemps(char *pattern, int suffix_len, int flags)
{
    char *at = find_pattern(pattern, suffix_len);
    int fd = -1;

    if (at == NULL)
        return (int)px_result(-EINVAL, 0);
    for (int i = 0; fd < 0 && i < TEMPORARY_TRIES; i++) {
        fill(at);
        fd = open_at(AT_FDCWD, pattern,
                     (flags & ~O_ACCMODE) | O_RDWR | O_CREAT | O_EXCL, 0600);
        if (fd < 0 && errno != EEXIST)
            break;
    }
    return fd;
}

PX_EXPORT int mkstemp(char *pattern)
{
    return mkostemps(pattern, 0, 0);
}

PX_EXPORT int mkostemp(char *pattern, int flags)
{
    return mkostemps(pattern, 0, flags);
}

PX_EXPORT int mkstemps(char *pattern, int suffix_len)
{
    return mkostemps(pattern, suffix_len, 0);
}

__asm__(".globl mkstemp64\n.set mkstemp64, mkstemp\n"
        ".globl mkostemp64\n.set mkostemp64, mkostemp\n"
        ".globl mkstemps64\n.set mkstemps64, mkstemps\n"
        ".globl mkostemps64\n.set mkostemps64, mkostemps\n");

PX_EXPORT char *mkdtemp(char *pattern)
{
    char *at = find_pattern(pattern, 0);

    if (at == NULL) {
        px_result(-EINVAL, 0);
        return NULL;
    }
    for (int i = 0; i < TEMPORARY_TRIES; i++) {
        fill(at);
        if (mkdir(pattern, 0700) == 0)
            return pattern;
        if (errno != EEXIST)
            break;
    }
    return NULL;
}

/* True if the caller is the program, and the tables are its own. */
static bool is_program(void)
{
    return !px_is_inside() && !px_is_borrowed();
}

/* Enter the result of dup(2) into the table. @return copy. */
static int copied(int fd, int copy)
{
    if (copy < 0 || !is_program())
        return copy;
    if (copy == STDERR_FILENO)
        px_set_stderr_closed(false);
    px_fd_copied(fd, copy);
    return copy;
}

PX_EXPORT int dup(int fd)
{
    if (!px_fd_share(fd))
        return -1;
    return copied(fd, PX_MAKE(px_real()->dup(px_visible(fd))));
}

PX_EXPORT int dup3(int fd, int new_fd, int flags)
{
    int copy;

    if (px_is_inside() || fd == new_fd)
        return px_real()->dup3(fd, new_fd, flags);
    if (!px_fd_share(fd) || !px_fd_share(new_fd))
        return -1;
    px_aio_fds_closed((unsigned)new_fd, (unsigned)new_fd);
    px_closing_begin();
    copy = px_visible(fd) < 0 ? (int)px_result(-EBADF, 0)
                              : px_real()->dup3(fd, px_visible(new_fd), flags);
    px_closing_end();
    return copied(fd, copy);
}

PX_EXPORT int dup2(int fd, int new_fd)
{
    return fd != new_fd ? dup3(fd, new_fd, 0)
                        : px_real()->dup2(px_visible(fd), new_fd);
}

/* The access mode and O_APPEND of a file of ours are in the table. */
static int get_flags(int fd)
{
    struct px_open *open = px_get(fd);
    int flags;

    if (open == NULL)
        return px_real()->fcntl(fd, F_GETFL);
    flags = open->flags &
            (O_ACCMODE | STATUS_FLAGS | O_SYNC | O_DIRECTORY | O_PATH);
    px_put(open);
    return flags;
}

static int set_flags(int fd, int flags)
{
    struct px_open *open = px_get(fd);

    if (open == NULL)
        return px_real()->fcntl(fd, F_SETFL, flags);
    open->flags = (open->flags & ~STATUS_FLAGS) | (flags & STATUS_FLAGS);
    px_put(open);
    return 0;
}

PX_EXPORT int fcntl(int fd, int command, ...)
{
    va_list args;
    void *argument;

    va_start(args, command);
    argument = va_arg(args, void *);
    va_end(args);
    fd = px_visible(fd);
    if (command == F_DUPFD || command == F_DUPFD_CLOEXEC) {
        if (!px_fd_share(fd))
            return -1;
        return copied(fd, PX_MAKE(px_real()->fcntl(fd, command, argument)));
    }
    if (!px_has(fd))
        return px_real()->fcntl(fd, command, argument);
    switch (command) {
    case F_GETFD:
    case F_SETFD:
        return px_real()->fcntl(fd, command, argument);
    case F_GETFL:
        return get_flags(fd);
    case F_SETFL:
        return set_flags(fd, (int)(intptr_t)argument);
    case F_GETLK:
    case F_SETLK:
    case F_SETLKW:
    case F_OFD_GETLK:
    case F_OFD_SETLK:
    case F_OFD_SETLKW:
        return (int)px_result(px_needs_mount("locks", -ENOLCK), 0);
    default:
        return (int)px_result(-EINVAL, 0);
    }
}

__asm__(".globl fcntl64\n.set fcntl64, fcntl\n"
        ".globl __fcntl\n.set __fcntl, fcntl\n");

PX_EXPORT int ioctl(int fd, unsigned long request, ...)
{
    va_list args;
    void *argument;

    va_start(args, request);
    argument = va_arg(args, void *);
    va_end(args);
    if (px_has(fd) && request != FIOCLEX && request != FIONCLEX)
        return (int)px_result(-ENOTTY, 0);
    return px_real()->ioctl(fd, request, argument);
}

/* Stop using the numbers that the program is about to close. */
static void let_go(unsigned first, unsigned last)
{
    px_aio_fds_closed(first, last);
    if (first <= STDERR_FILENO && last >= STDERR_FILENO && is_program())
        px_set_stderr_closed(true);
}

PX_EXPORT int close(int fd)
{
    struct px_open *open = px_has(fd) && !px_may_be_borrowed() ? px_get(fd) : NULL;
    int saved_errno = errno;
    long rc;

    let_go((unsigned)fd, (unsigned)fd);
    if (open == NULL) {
        px_fd_closed(fd);
        return px_close_visible(fd);
    }
    rc = px_close(fd, open);
    px_put(open);
    return (int)px_result(rc, saved_errno);
}

__asm__(".globl __close\n.set __close, close\n");

PX_EXPORT int close_range(unsigned first, unsigned last, int flags)
{
    if (((unsigned)flags & ~CLOSE_RANGE_UNSHARE) || first > last ||
        !is_program())
        return (int)px_real()->syscall(SYS_close_range, first, last, flags);
    let_go(first, last);
    px_fds_closed(first, last);
    return px_close_visible_range(first, last, flags);
}

PX_EXPORT void closefrom(int first)
{
    if (!is_program()) {
        px_real()->closefrom(first);
        return;
    }
    first = first > 0 ? first : 0;
    let_go((unsigned)first, INT_MAX);
    px_fds_closed((unsigned)first, INT_MAX);
    px_close_visible_from(first);
}

PX_EXPORT void *mmap(void *address, size_t len, int protection, int flags,
                     int fd, off_t at)
{
    struct px_open *open = flags & MAP_ANONYMOUS ? NULL : px_get(fd);
    void *memory;

    if (open == NULL)
        return px_real()->mmap(address, len, protection, flags, fd, at);
    memory = px_mmap(open, address, len, protection, flags, at);
    px_put(open);
    return memory;
}

__asm__(".globl mmap64\n.set mmap64, mmap\n");
