/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opens streams of stdio on files of ours.
 *
 * The C library opens a file by a call of its own that nobody can wrap. So we open the
 * descriptor, and the C library makes the stream, which stdio_hooks.c then serves.
 *
 * Possible failure modes are those of open(2), and no memory for a stream.
 */
#include "preload/preload.h"

#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* True if a mode has this letter before its ",ccs=". */
static bool has_letter(const char *mode, char letter)
{
    return memchr(mode, letter, strcspn(mode, ",")) != NULL;
}

/* @return flags of open(2), or -1: no such mode. */
static int flags_of(const char *mode)
{
    bool is_both = has_letter(mode, '+');
    int flags = is_both ? O_RDWR : O_WRONLY;

    switch (*mode) {
    case 'r':
        flags = is_both ? O_RDWR : O_RDONLY;
        break;
    case 'w':
        flags |= O_CREAT | O_TRUNC;
        break;
    case 'a':
        flags |= O_CREAT | O_APPEND;
        break;
    default:
        return -1;
    }
    if (has_letter(mode, 'x'))
        flags |= O_EXCL;
    if (has_letter(mode, 'e'))
        flags |= O_CLOEXEC;
    return flags;
}

/* A stream that only appends begins at the file's end. */
static bool seek_for_appends(int fd, int flags)
{
    return (flags & (O_ACCMODE | O_APPEND)) != (O_WRONLY | O_APPEND) ||
           lseek(fd, 0, SEEK_END) >= 0;
}

/* Make a stream, and leave the descriptor's offset alone. */
static FILE *stream_on(int fd, const char *mode)
{
    /* without "m", which would map the memory file */
    const char plain[] = {*mode, has_letter(mode, '+') ? '+' : '\0', '\0'};

    if (*mode == 'a') /* or glibc would seek */
        px_real()->fcntl(fd, F_SETFL, O_APPEND);
    return px_real()->fdopen(fd, plain);
}

PX_EXPORT FILE *fdopen(int fd, const char *mode)
{
    int wanted, has;

    if (!px_has(fd))
        return px_real()->fdopen(fd, mode);
    wanted = flags_of(mode);
    has = fcntl(fd, F_GETFL);
    if (wanted < 0 || ((has & O_ACCMODE) != O_RDWR &&
                       (has & O_ACCMODE) != (wanted & O_ACCMODE))) {
        px_result(-EINVAL, 0);
        return NULL;
    }
    if ((wanted & ~has & O_APPEND) && (fcntl(fd, F_SETFL, has | O_APPEND) != 0 ||
                                       !seek_for_appends(fd, wanted)))
        return NULL;
    return stream_on(fd, mode);
}

static void close_keeping_errno(int fd)
{
    int saved_errno = errno;

    close(fd);
    errno = saved_errno;
}

/* Have the C library begin a stream anew, on /dev/null, and put `fd` behind it.
 * @param fd  taken. */
static FILE *move_stream(FILE *stream, int fd, const char *mode)
{
    char plain[128];
    size_t len = 0;

    for (const char *at = mode; *at != '\0' && len + 1 < sizeof(plain); at++)
        if (at >= mode + strcspn(mode, ",") || (*at != 'x' && *at != 'm'))
            plain[len++] = *at;
    plain[len] = '\0';
    stream = px_real()->freopen("/dev/null", plain, stream);
    if (stream != NULL &&
        (dup3(fd, fileno(stream), flags_of(mode) & O_CLOEXEC) < 0 ||
         !seek_for_appends(fileno(stream), flags_of(mode))))
        stream = NULL;
    close_keeping_errno(fd);
    return stream;
}

/* @param fd  taken. */
static FILE *new_stream(int fd, const char *mode)
{
    bool has_encoding = strchr(mode, ',') != NULL; /* which fdopen(3) ignores */
    FILE *stream = has_encoding ? px_real()->fopen("/dev/null", "r")
                   : seek_for_appends(fd, flags_of(mode)) ? stream_on(fd, mode)
                                                          : NULL;
    FILE *moved;

    if (stream == NULL)
        close_keeping_errno(fd);
    if (stream == NULL || !has_encoding)
        return stream;
    if ((moved = move_stream(stream, fd, mode)) == NULL)
        fclose(stream);
    return moved;
}

/* @return a descriptor. */
static long open_ours(struct px_way *way, const char *mode)
{
    int flags = flags_of(mode);

    return flags < 0 ? -EINVAL : px_open(way, flags, 0666);
}

/* As open_behind() in open.c. */
static FILE *stream_behind(const char *path, const char *mode)
{
    FILE *stream = px_real()->fopen(path, mode), *ours;
    int fd = stream != NULL ? fileno(stream) : -1;
    char name[32];

    if (stream != NULL && px_fd_was_blank(fd)) {
        fclose(stream);
        return stream_behind(path, mode);
    }
    if (!px_fd_adopt(fd, path, name))
        return stream;
    ours = fopen(name, mode);
    fclose(stream);
    return ours;
}

/* Give df(1) a table of mounts that has our prefix. Without an entry it asks
 * about the top of the tree, and not about a project in it. */
static FILE *mounts_for_df(FILE *real)
{
    char *text = NULL;
    size_t room = 0;
    FILE *both = getdelim(&text, &room, '\0', real) > 0
                     ? fmemopen(NULL, room + PX_PATH_MAX + 64, "w+")
                     : NULL;

    if (both != NULL) {
        fprintf(both, "%s0 0 0:0 / %s rw - capstan capstan rw\n", text,
                px_prefix());
        fclose(real);
        real = both;
    }
    free(text);
    rewind(real);
    return real;
}

/* The C library's own fopen() would make a descriptor that is not hidden. */
static FILE *open_hidden(const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);

    return fd >= 0 ? new_stream(fd, "r") : NULL;
}

PX_EXPORT FILE *fopen(const char *path, const char *mode)
{
    int saved_errno = errno;
    FILE *stream = NULL;
    struct px_way way;
    long rc;

    if (px_is_inside() && *mode == 'r' && strchr(mode, '+') == NULL)
        return open_hidden(path);
    px_begin(&way, AT_FDCWD, path, PX_FOLLOW);
    do {
        if (!way.is_ours)
            stream = stream_behind(way.path, mode);
        rc = way.is_ours ? open_ours(&way, mode) : stream != NULL ? 0 : -errno;
    } while (px_leads_on(&way, &rc));
    if (stream != NULL && px_has_prefix() &&
        strcmp(path, "/proc/self/mountinfo") == 0 &&
        strcmp(program_invocation_short_name, "df") == 0)
        stream = mounts_for_df(stream);
    if (px_result(rc, saved_errno) < 0 || !way.is_ours)
        return stream;
    return new_stream((int)rc, mode);
}

PX_EXPORT FILE *freopen(const char *path, const char *mode, FILE *stream)
{
    int saved_errno = errno, old = fileno(stream), fd;
    char name[32];

    errno = saved_errno;
    if (!px_has(old) && px_cwd() == 0 && !px_is_ours(path, PX_FOLLOW | PX_SURE))
        return px_real()->freopen(path, mode, stream);
    fflush(stream);
    snprintf(name, sizeof(name), "/dev/fd/%d", old);
    fd = flags_of(mode) < 0 ? (int)px_result(-EINVAL, 0)
                            : open(path != NULL ? path : name, flags_of(mode), 0666);
    saved_errno = errno;
    px_fd_closed(old);
    if (fd >= 0)
        return move_stream(stream, fd, mode);
    stream = px_real()->freopen("", "r", stream); /* fails, and closes the stream */
    errno = saved_errno;
    return stream;
}

__asm__(".globl fopen64\n.set fopen64, fopen\n"
        ".globl freopen64\n.set freopen64, freopen\n");
