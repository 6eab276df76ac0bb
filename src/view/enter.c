/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: join the holder's user namespace, which gives the right to join its
 * mount namespace; go back to the working directory; and give the capabilities up.
 * A view of root's has no user namespace, and root keeps its capabilities.
 *
 * Possible failure modes are: a host that is not the job's, a job that has ended, and a
 * working directory that the view hides.
 */
#include "view/view.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

static int open_at(int directory, const char *path, int flags)
{
    return (int)syscall(SYS_openat, directory, path, flags | O_CLOEXEC);
}

/* True if both files exist, and are different ones. */
static bool differs(int holder, const char *its, const char *ours)
{
    struct stat a, b;

    return syscall(SYS_newfstatat, holder, its, &a, 0) == 0 &&
           syscall(SYS_newfstatat, AT_FDCWD, ours, &b, 0) == 0 &&
           (a.st_dev != b.st_dev || a.st_ino != b.st_ino);
}

/* Once a job has ended, any user can make a directory of VIEW's name in /tmp. */
static bool is_foreign(const char *view)
{
    struct stat st;

    return syscall(SYS_newfstatat, AT_FDCWD, view, &st, AT_SYMLINK_NOFOLLOW) ==
               0 &&
           st.st_uid != geteuid();
}

/* @return a descriptor of the holder's directory in /proc, or -1. */
static int open_holder(const char *view, struct utsname *host_out)
{
    char path[PATH_MAX];

    uname(host_out);
    snprintf(path, sizeof(path), "%s/%s" VIEW_HOLDER, view, host_out->nodename);
    if (!is_foreign(view))
        return open_at(AT_FDCWD, path, O_PATH);
    errno = ENOENT;
    return -1;
}

bool view_is_entered(const char *view)
{
    char path[PATH_MAX];

    snprintf(path, sizeof(path), "%s/" VIEW_HOSTS, view);
    return syscall(SYS_faccessat, AT_FDCWD, path, F_OK) == 0 &&
           !is_foreign(view);
}

bool view_is_left(const char *view)
{
    const char *entered = getenv(VIEW_HOST_VARIABLE);
    struct utsname host;
    int holder = open_holder(view, &host);
    bool has_other_root;

    if (holder < 0)
        return (errno == ENOENT || errno == EACCES) && entered != NULL &&
               strcmp(entered, host.nodename) == 0;
    has_other_root = differs(holder, "root", "/");
    syscall(SYS_close, holder);
    return has_other_root;
}

static int join(int holder, const char *name, int kind)
{
    int fd = open_at(holder, name, O_RDONLY);
    int rc = fd >= 0 && syscall(SYS_setns, fd, kind) == 0 ? 0 : -errno;

    if (fd >= 0)
        syscall(SYS_close, fd);
    return rc;
}

static int join_both(int holder)
{
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {};
    int rc;

    if (!differs(holder, "ns/user", "/proc/self/ns/user"))
        return join(holder, "ns/mnt", CLONE_NEWNS);
    if ((rc = join(holder, "ns/user", CLONE_NEWUSER)) != 0 ||
        (rc = join(holder, "ns/mnt", CLONE_NEWNS)) != 0)
        return rc;
    return syscall(SYS_capset, &header, none) == 0 ? 0 : -errno;
}

/* A directory without a usable name, such as a removed one, stays what it was. */
static int join_and_return(int holder)
{
    char name[PATH_MAX];
    bool has_name = syscall(SYS_getcwd, name, sizeof(name)) > 0 &&
                    syscall(SYS_faccessat, AT_FDCWD, name, X_OK) == 0;
    int before = has_name ? -1 : open_at(AT_FDCWD, "/proc/self/cwd", O_PATH);
    int rc = join_both(holder);

    if (rc == 0 && has_name && syscall(SYS_chdir, name) != 0)
        rc = -errno;
    if (before >= 0) {
        syscall(SYS_fchdir, before);
        syscall(SYS_close, before);
    }
    return rc;
}

int view_enter(const char *view)
{
    struct utsname host;
    int holder = open_holder(view, &host), rc;

    if (holder < 0)
        return errno == ENOENT ? -ESRCH : -errno;
    rc = setenv(VIEW_HOST_VARIABLE, host.nodename, 1) == 0
             ? join_and_return(holder)
             : -errno;
    syscall(SYS_close, holder);
    return rc;
}

void view_refuse(const char *program, int rc)
{
    struct utsname host;

    uname(&host);
    dprintf(STDERR_FILENO,
            "capstan: %s: cannot see the job's directories on %s: %s\n",
            program, host.nodename,
            rc == -ESRCH ? "the job has ended, or this host is not one of its "
                           "own. To run without them, unset " VIEW_VARIABLE
            : rc == -ENOENT ? "the working directory is not among them"
                            : strerror(-rc));
    _exit(VIEW_FAILED);
}
