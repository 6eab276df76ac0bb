/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks that a target of this host could start: its directory and device
 * exist, its server's user may use them, and its port is free.
 *
 * Servers run as root where they mount a device, as the user of the cluster
 * that `capstan up` made, and else as the user `capstan`, if there is one.
 */
#include "admin/check/check.h"

#include <errno.h>
#include <grp.h>
#include <netdb.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "admin/deploy/cluster_file.h"

#define GROUPS_MAX (CAPSTAN_GROUPS_MAX + 1) /* with the user's own */

struct user {
    char name[64];
    uid_t uid;
    gid_t gid;
};

static void find_user(const struct check *check, const char *device,
                      struct user *user)
{
    const struct passwd *entry;

    if (device != NULL)
        entry = getpwuid(0);
    else if (deploy_is_cluster_file(check->file))
        entry = getpwuid(geteuid());
    else
        entry = getpwnam("capstan");
    if (entry == NULL)
        entry = getpwuid(geteuid());
    *user = (struct user){.uid = geteuid(), .gid = getegid()};
    if (entry == NULL)
        return;
    snprintf(user->name, sizeof(user->name), "%s", entry->pw_name);
    user->uid = entry->pw_uid;
    user->gid = entry->pw_gid;
}

static bool is_member(const struct user *user, gid_t gid)
{
    gid_t groups[GROUPS_MAX];
    int count = GROUPS_MAX;

    getgrouplist(user->name, user->gid, groups, &count);
    for (int i = 0; i < count && i < GROUPS_MAX; i++)
        if (groups[i] == gid)
            return true;
    return user->gid == gid;
}

static bool may_use(const struct user *user, const struct stat *at)
{
    unsigned bits = at->st_mode;

    if (user->uid == 0)
        return true;
    if (user->uid == at->st_uid)
        bits >>= 6;
    else if (is_member(user, at->st_gid))
        bits >>= 3;
    return (bits & 7) == 7;
}

static void check_directory(struct check *check, const char *directory,
                            const struct user *user)
{
    struct statvfs system;
    struct stat at;

    if (stat(directory, &at) != 0) {
        if (errno == ENOENT)
            check_add(check,
                      "mount its file system; make it only for a target "
                      "that is new, or whose data are lost",
                      "directory %s is missing", directory);
        else if (errno != EACCES) /* without access it is unknown */
            check_add(check, "correct it, or name another in the cluster file",
                      "directory %s: %s", directory, strerror(errno));
    } else if (!S_ISDIR(at.st_mode)) {
        check_add(check, "name a directory in the cluster file",
                  "%s is no directory", directory);
    } else if (!may_use(user, &at)) {
        check_add(check, "chown it to that user",
                  "directory %s: the server's user %s may not write there",
                  directory, user->name);
    } else if (statvfs(directory, &system) == 0 &&
               (system.f_flag & ST_RDONLY) != 0) {
        check_add(check, "mount it for writing",
                  "directory %s: its file system is read-only", directory);
    }
}

static void check_device(struct check *check, const char *device)
{
    struct stat at;

    if (stat(device, &at) != 0)
        check_add(check, "lsblk shows what there is", "device %s: %s", device,
                  strerror(errno));
    else if (!S_ISBLK(at.st_mode))
        check_add(check, "lsblk shows what there is", "%s is no block device",
                  device);
}

/* True if the port is in use, by another program or a silent server of ours. */
static bool is_taken(const char *address, const char *service)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
                                   .ai_flags = AI_NUMERICHOST};
    struct addrinfo *list;
    bool is_taken = false;
    int fd, on = 1;

    if (getaddrinfo(address, service, &hints, &list) != 0)
        return false;
    fd = socket(list->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
        is_taken = bind(fd, list->ai_addr, list->ai_addrlen) != 0 &&
                   errno == EADDRINUSE;
        close(fd);
    }
    freeaddrinfo(list);
    return is_taken;
}

void check_target(struct check *check, const struct capstan_session *session,
                  size_t index, const struct check_server *server)
{
    const char *device = capstan_target_device(session, index);
    struct capstan_target target;
    struct user user;

    capstan_target_info(session, index, &target);
    find_user(check, device, &user);
    if (device != NULL)
        check_device(check, device);
    check_directory(check, target.directory, &user);
    if (server->address[0] != '\0' && is_taken(server->address, target.service))
        check_add(check,
                  "`ss -ltnp` names the program: end it, or give the target "
                  "another service",
                  "port %s of %s is taken, and not by a server that answers",
                  target.service, server->node);
}
