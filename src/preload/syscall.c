/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * syscall(2): programs call it for what their C library did not have yet. Those
 * calls go where their wrapped forms go; all other numbers to the kernel, as
 * does whoever makes a system call without the C library.
 */
#include "preload/preload.h"

#include "base/linux.h"

#include "preload/real.h"

#include <fcntl.h>
#include <stdarg.h>
#include <sys/sendfile.h>
#include <unistd.h>

enum { ARGS = 6 };

static long dispatch(long number, const long args[ARGS])
{
    int fd = (int)args[0];
    const char *path = (const char *)args[1];
    unsigned flags = (unsigned)args[2];
    int saved_errno = errno;

    switch (number) {
    case SYS_copy_file_range:
        return copy_file_range(fd, (off_t *)args[1], (int)args[2],
                               (off_t *)args[3], (size_t)args[4],
                               (unsigned)args[5]);
    case SYS_statx:
        return statx(fd, path, (int)flags, (unsigned)args[3],
                     (struct statx *)args[4]);
    case SYS_renameat2:
        return renameat2(fd, path, (int)args[2], (const char *)args[3],
                         (unsigned)args[4]);
    case SYS_faccessat2:
        return faccessat(fd, path, (int)args[2], (int)args[3]);
    case SYS_close:
        return close(fd);
    case SYS_dup:
        return dup(fd);
#ifdef SYS_dup2
    case SYS_dup2:
        return dup2(fd, (int)args[1]);
#endif
    case SYS_dup3:
        return dup3(fd, (int)args[1], (int)flags);
    case SYS_fcntl:
        return fcntl(fd, (int)args[1], args[2]);
    case SYS_pidfd_open:
    case SYS_pidfd_getfd:
    case SYS_userfaultfd:
        return PX_MAKE(px_real()->syscall(number, args[0], args[1], args[2]));
    case SYS_close_range:
        return close_range((unsigned)args[0], (unsigned)args[1], (int)flags);
    case SYS_fallocate:
        return fallocate(fd, (int)args[1], (off_t)args[2], (off_t)args[3]);
    case SYS_sendfile:
        return sendfile(fd, (int)args[1], (off_t *)args[2], (size_t)args[3]);
    case SYS_io_submit:
        return px_result(px_aio_submit((aio_context_t)args[0], args[1],
                                       (struct iocb **)args[2]),
                         saved_errno);
    case SYS_io_getevents:
    case SYS_io_pgetevents:
        return px_result(px_aio_get_events(number, args), saved_errno);
    case SYS_io_destroy:
        return px_result(px_aio_destroy((aio_context_t)args[0]), saved_errno);
    case SYS_execve:
    case SYS_execveat:
        if (px_result(px_before_exec(), saved_errno) != 0)
            return -1;
        [[fallthrough]];
#ifdef SYS_fork
    case SYS_fork:
#endif
    case SYS_clone:
    case SYS_clone3:
        px_fds_share();
        [[fallthrough]];
    default:
        return px_real()->syscall(number, args[0], args[1], args[2], args[3],
                                  args[4], args[5]);
    }
}

PX_EXPORT long syscall(long number, ...)
{
    long args[ARGS];
    va_list list;

    va_start(list, number);
    for (int i = 0; i < ARGS; i++)
        args[i] = va_arg(list, long);
    va_end(list);
    return dispatch(number, args);
}
