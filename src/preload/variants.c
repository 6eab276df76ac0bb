/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Other forms of wrapped calls, with older names or arguments; and calls on two
 * descriptors.
 */
#include "preload/preload.h"

#include "base/log.h"
#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Programs linked with a C library before 2.33 call these. */
PX_EXPORT int __xstat(int version, const char *path, struct stat *attr)
{
    return fstatat(AT_FDCWD, path, attr, 0);
}

PX_EXPORT int __lxstat(int version, const char *path, struct stat *attr)
{
    return fstatat(AT_FDCWD, path, attr, AT_SYMLINK_NOFOLLOW);
}

PX_EXPORT int __fxstat(int version, int fd, struct stat *attr)
{
    return fstat(fd, attr);
}

PX_EXPORT int __fxstatat(int version, int dir, const char *path,
                         struct stat *attr, int flags)
{
    return fstatat(dir, path, attr, flags);
}

PX_EXPORT int __xmknod(int version, const char *path, mode_t mode, dev_t *rdev)
{
    return mknod(path, mode, *rdev);
}

PX_EXPORT int __xmknodat(int version, int dir, const char *path, mode_t mode,
                         dev_t *rdev)
{
    return mknodat(dir, path, mode, *rdev);
}

__asm__(".globl __xstat64\n.set __xstat64, __xstat\n"
        ".globl __lxstat64\n.set __lxstat64, __lxstat\n"
        ".globl __fxstat64\n.set __fxstat64, __fxstat\n"
        ".globl __fxstatat64\n.set __fxstatat64, __fxstatat\n");

static const struct timespec *spec(const struct timeval times[2],
                                   struct timespec out[2])
{
    for (int i = 0; times != NULL && i < 2; i++) {
        out[i].tv_sec = times[i].tv_sec;
        out[i].tv_nsec = times[i].tv_usec * 1000;
    }
    return times != NULL ? out : NULL;
}

PX_EXPORT int futimesat(int dir, const char *path,
                        const struct timeval times[2])
{
    struct timespec out[2];

    return path != NULL ? utimensat(dir, path, spec(times, out), 0)
                        : futimens(dir, spec(times, out));
}

PX_EXPORT int utimes(const char *path, const struct timeval times[2])
{
    return futimesat(AT_FDCWD, path, times);
}

PX_EXPORT int lutimes(const char *path, const struct timeval times[2])
{
    struct timespec out[2];

    return utimensat(AT_FDCWD, path, spec(times, out), AT_SYMLINK_NOFOLLOW);
}

PX_EXPORT int futimes(int fd, const struct timeval times[2])
{
    struct timespec out[2];

    return futimens(fd, spec(times, out));
}

PX_EXPORT int utime(const char *path, const struct utimbuf *times)
{
    struct timespec out[2] = {{0, 0}, {0, 0}};

    if (times != NULL) {
        out[0].tv_sec = times->actime;
        out[1].tv_sec = times->modtime;
    }
    return utimensat(AT_FDCWD, path, times != NULL ? out : NULL, 0);
}

/* Give a path's limit. -1 with errno unchanged means "none", and is no failure. */
PX_EXPORT long pathconf(const char *path, int name)
{
    int saved_errno = errno;
    struct px_way way;
    long rc, limit = -1;
    uint64_t ino;

    px_begin(&way, AT_FDCWD, path, PX_FOLLOW);
    do {
        rc = way.is_ours ? px_resolve(&way, &ino) : 0;
        if (rc == 0) {
            errno = 0;
            limit = way.is_ours ? px_limit(name)
                                : px_real()->pathconf(way.path, name);
            rc = limit < 0 ? -errno : 0;
        }
    } while (px_leads_on(&way, &rc));
    return px_result(rc, saved_errno) == 0 ? limit : -1;
}

PX_EXPORT long fpathconf(int fd, int name)
{
    return px_has(fd) ? px_limit(name) : px_real()->fpathconf(fd, name);
}

PX_EXPORT char *get_current_dir_name(void)
{
    return px_cwd() != 0 ? getcwd(NULL, 0) : px_real()->get_current_dir_name();
}

/* The check of a program that was compiled with fortification. */
static size_t checked(size_t len, size_t limit_)
{
    if (len > limit_) {
        log_error("buffer overflow detected");
        abort();
    }
    return len;
}

PX_EXPORT char *__getcwd_chk(char *buffer, size_t room, size_t limit_)
{
    return getcwd(buffer, checked(room, limit_));
}

PX_EXPORT char *canonicalize_file_name(const char *path)
{
    return realpath(path, NULL);
}

PX_EXPORT char *__realpath_chk(const char *path, char *out, size_t room)
{
    checked(PATH_MAX, room);
    return realpath(path, out);
}

PX_EXPORT ssize_t __readlink_chk(const char *path, char *text, size_t room,
                                 size_t limit_)
{
    return readlink(path, text, checked(room, limit_));
}

PX_EXPORT ssize_t __readlinkat_chk(int dir, const char *path, char *text,
                                   size_t room, size_t limit_)
{
    return readlinkat(dir, path, text, checked(room, limit_));
}

PX_EXPORT ssize_t __read_chk(int fd, void *data, size_t len, size_t limit_)
{
    return read(fd, data, checked(len, limit_));
}

PX_EXPORT ssize_t __pread_chk(int fd, void *data, size_t len, off_t at,
                              size_t limit_)
{
    return pread(fd, data, checked(len, limit_), at);
}

__asm__(".globl __pread64_chk\n.set __pread64_chk, __pread_chk\n");

/* A child of vfork has a mask of its own, which the kernel hands on to what it
 * executes, but its parent's memory. */
PX_EXPORT mode_t umask(mode_t mask)
{
    if (!px_is_borrowed())
        px_set_umask(mask);
    return px_real()->umask(mask);
}

PX_EXPORT ssize_t copy_file_range(int in, off_t *in_at, int out, off_t *out_at,
                                  size_t len, unsigned flags)
{
    int saved_errno = errno;

    if (!px_has(in) && !px_has(out))
        return px_real()->copy_file_range(in, in_at, out, out_at, len, flags);
    return px_result(flags != 0 ? -EINVAL
                                : px_copy(in, in_at, out, out_at, len),
                     saved_errno);
}

PX_EXPORT ssize_t sendfile(int out, int in, off_t *at, size_t len)
{
    int saved_errno = errno;

    if (!px_has(in) && !px_has(out))
        return px_real()->sendfile(out, in, at, len);
    return px_result(px_copy(in, at, out, NULL, len), saved_errno);
}

PX_EXPORT ssize_t splice(int in, off_t *in_at, int out, off_t *out_at,
                         size_t len, unsigned flags)
{
    if (!px_has(in) && !px_has(out))
        return px_real()->splice(in, in_at, out, out_at, len, flags);
    return px_result(-EINVAL, 0);
}

/* The C library would sync the memory file, with success. */
PX_EXPORT int aio_fsync(int operation, struct aiocb *request)
{
    return px_has(request->aio_fildes) ? (int)px_result(-EBADF, 0)
                                       : px_real()->aio_fsync(operation, request);
}

/* These two return the error. Advice is always taken. */
PX_EXPORT int posix_fadvise(int fd, off_t at, off_t len, int advice)
{
    return px_has(fd) ? 0 : px_kernel_advise(fd, at, len, advice);
}

PX_EXPORT int posix_fallocate(int fd, off_t at, off_t len)
{
    int saved_errno = errno, code;

    if (!px_has(fd))
        return px_real()->posix_fallocate(fd, at, len);
    code = fallocate(fd, 0, at, len) == 0 ? 0 : errno;
    errno = saved_errno;
    return code;
}

__asm__(".globl copy_file_range64\n.set copy_file_range64, copy_file_range\n"
        ".globl aio_fsync64\n.set aio_fsync64, aio_fsync\n"
        ".globl sendfile64\n.set sendfile64, sendfile\n"
        ".globl posix_fadvise64\n.set posix_fadvise64, posix_fadvise\n"
        ".globl posix_fallocate64\n.set posix_fallocate64, posix_fallocate\n");
