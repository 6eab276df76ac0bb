/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A dead mount cannot be asked for its own name, so the name is made from its
 * parent's. Nor is the daemon asked: it may be stopped or stuck.
 *
 * Possible failure modes are: a mount that is busy (it stays as it was, and its
 * users are named); a copy in another mount namespace, such as a container's:
 * the daemon serves it until it goes too, which is said; a daemon that does not
 * end, which is said and left alone.
 */
#include "mount/point.h"

#include "base/linux.h"
#include "base/mountinfo.h"
#include "mount/procs.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

static int fail(const char *object, const char *cause)
{
    fprintf(stderr, "capstan: %s: %s\n", object, cause);
    return -1;
}

/* The parent's true name and the last name of a path. */
static bool name_by_parent(const char *directory, char *path)
{
    char head[PATH_MAX], tail[PATH_MAX], parent[PATH_MAX];

    return snprintf(head, PATH_MAX, "%s", directory) < PATH_MAX &&
           snprintf(tail, PATH_MAX, "%s", directory) > 0 &&
           realpath(dirname(head), parent) != NULL &&
           snprintf(path, PATH_MAX, "%s/%s", parent[1] == '\0' ? "" : parent,
                    basename(tail)) < PATH_MAX;
}

bool point_device(const char *path, char *device)
{
    struct mountinfo mount;
    bool is_one = mountinfo_find(path, &mount) &&
                  strcmp(mount.point, path) == 0 &&
                  strcmp(mount.type, MOUNTINFO_CAPSTAN) == 0;

    if (is_one)
        memcpy(device, mount.device, POINT_DEVICE_MAX);
    return is_one;
}

/* The name in the mount table, without a call that would ask the daemon. A
 * symbolic link to the mount point is followed. */
static bool find_mount(const char *directory, char *path, char *device)
{
    if (name_by_parent(directory, path) && point_device(path, device))
        return true;
    return realpath(directory, path) != NULL && point_device(path, device);
}

/* A daemon that was killed together with its keeper may wait for its own mount, and so
 * keep the connection open. */
static void end_stuck(const char *path, const char *device)
{
    pid_t pids[PROCS_DAEMONS_MAX];
    char file[64];
    int fd;

    if (procs_serving(PROCS_KEEPER, path, device, pids) > 0 ||
        procs_serving(PROCS_DAEMON, path, device, pids) > 0 ||
        !procs_is_stuck(path, device))
        return;
    snprintf(file, sizeof(file), "/sys/fs/fuse/connections/%s/abort",
             device + strcspn(device, ":") + 1);
    fd = open(file, O_WRONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!write(fd, "1", 1);
        close(fd);
        return;
    }
    /* This aborts it too. The descriptor keeps the mount, which hides what is below. */
    fd = open(path, O_PATH | O_CLOEXEC);
    if (umount2(path, UMOUNT_NOFOLLOW | MNT_FORCE) != 0 && errno == EPERM)
        fail(path, "its dead daemon holds it; root ends that by `umount -f`");
    if (fd >= 0)
        close(fd);
}

static bool is_dead(const char *path, const char *device)
{
    struct stat stat_buf;

    end_stuck(path, device);
    return stat(path, &stat_buf) != 0 &&
           (errno == ENOTCONN || errno == ECONNABORTED);
}

int point_look(const char *directory, char *path, enum point_state *state_out)
{
    char device[POINT_DEVICE_MAX];
    struct stat stat_buf;

    if (find_mount(directory, path, device)) {
        *state_out = is_dead(path, device) ? POINT_DEAD : POINT_MOUNTED;
        return 0;
    }
    if (realpath(directory, path) == NULL || stat(path, &stat_buf) != 0)
        return fail(directory, strerror(errno));
    if (!S_ISDIR(stat_buf.st_mode))
        return fail(directory, strerror(ENOTDIR));
    *state_out = POINT_FREE;
    return 0;
}

/* Name the processes that use a mount, after the cause: "" if that was said. */
static int fail_used(const char *path, const char *cause)
{
    char users[PROCS_TEXT_MAX], text[PROCS_TEXT_MAX + 64];

    procs_using(path, users);
    if (*users == '\0')
        return *cause != '\0' ? fail(path, cause) : -1;
    snprintf(text, sizeof(text), "%s%sused by %s", cause,
             *cause != '\0' ? ": " : "", users);
    return fail(path, text);
}

/* umount(2) needs a privilege; fusermount3 has it for the owner of a mount. */
static int take_away(const char *path, bool is_lazy)
{
    int status = 0;
    pid_t pid;

    if (umount2(path, UMOUNT_NOFOLLOW | (is_lazy ? MNT_DETACH : 0)) == 0)
        return 0;
    if (errno != EPERM)
        return errno == EBUSY ? fail_used(path, strerror(EBUSY))
                              : fail(path, strerror(errno));
    pid = fork();
    if (pid == 0) {
        execlp("fusermount3", "fusermount3", is_lazy ? "-uz" : "-u", "--", path,
               (char *)NULL);
        _exit(fail("fusermount3", strerror(errno)) != 0);
    }
    if (pid < 0 || waitpid(pid, &status, 0) != pid)
        return fail(path, strerror(errno));
    return WIFEXITED(status) && WEXITSTATUS(status) == 0 ? 0
                                                         : fail_used(path, "");
}

int point_clear(const char *path)
{
    return take_away(path, true);
}

int point_unmount_own(const char *path, const char *device)
{
    char now[POINT_DEVICE_MAX];

    return point_device(path, now) && strcmp(now, device) == 0
               ? take_away(path, false)
               : 0;
}

/* Until one ends: other daemons may serve copies of earlier mounts. */
static int wait_end(const char *path, const char *device, struct pollfd *fds,
                    unsigned count, uint64_t wait_sec)
{
    char text[PROCS_TEXT_MAX];

    if (procs_mounting(device, text)) {
        fprintf(stderr,
                "capstan: %s: unmounted; the daemon goes on for a bind mount "
                "or a container: %s\n",
                path, text);
        return 0;
    }
    if (count > 0 && poll(fds, count, (int)(wait_sec * 1000)) <= 0)
        return fail(path, "unmounted, but its daemon does not end");
    return 0;
}

/* Get descriptors that become readable when the processes of a mount end. A keeper ends
 * after its daemon. @return how many. */
static unsigned find_servers(const char *path, const char *device,
                             struct pollfd *fds)
{
    pid_t pids[PROCS_DAEMONS_MAX];
    unsigned found = procs_serving(PROCS_KEEPER, path, device, pids), count = 0;

    if (found == 0)
        found = procs_serving(PROCS_DAEMON, path, device, pids);
    for (unsigned i = 0; i < found; i++) {
        fds[count] = (struct pollfd){(int)syscall(SYS_pidfd_open, pids[i], 0),
                                     POLLIN, 0};
        count += fds[count].fd >= 0;
    }
    return count;
}

int point_unmount(const char *directory, uint64_t wait_sec)
{
    struct pollfd fds[PROCS_DAEMONS_MAX];
    char path[PATH_MAX], device[POINT_DEVICE_MAX];
    unsigned count;
    int rc;

    if (!find_mount(directory, path, device))
        return fail(directory, "no Capstan mount");
    count = find_servers(path, device, fds);
    rc = take_away(path, count == 0 && is_dead(path, device));
    if (rc == 0)
        rc = wait_end(path, device, fds, count, wait_sec);
    for (unsigned i = 0; i < count; i++)
        close(fds[i].fd);
    return rc;
}
