/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/save/directories.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netdb.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/format.h"
#include "map/run_mark.h"
#include "map/stored.h"
#include "console/tool.h"

#define CONNECT_NS (2 * NS_PER_SEC)
#define AT_ONCE 256u /* connections */

struct cluster *directories_find_map(const struct cluster *file,
                                     const char *name)
{
    struct cluster *newest = NULL;

    for (unsigned i = 0; i < file->servers_count; i++) {
        struct cluster *found = stored_find(file, name, file->servers[i].name);

        if (found != NULL &&
            (newest == NULL || found->version > newest->version)) {
            cluster_destroy(&newest);
            newest = found;
        } else {
            cluster_destroy(&found);
        }
    }
    return newest;
}

bool directories_have(const struct cluster *map,
                      const struct cluster_target *copy)
{
    struct stored_owner owner;

    stored_owner(copy->directory, &owner);
    return owner.cluster == map->id && owner.target == copy->id &&
           !stored_is_swapped(map, copy, &owner);
}

static bool is_own_name(const char *name)
{
    char own[HOST_NAME_MAX + 1] = "";

    gethostname(own, sizeof(own) - 1);
    return strcmp(own, name) == 0;
}

/* True if the server is on this host, judged first by the owner that
 * directories record: the paths are the same on all hosts. */
bool directories_are_here(const struct cluster *map,
                          const struct cluster_server *server)
{
    const struct cluster_target *copy;
    struct stored_owner owner;
    bool has_all = true;

    for (unsigned i = 0; (copy = cluster_entry(server, i)) != NULL; i++) {
        stored_owner(copy->directory, &owner);
        if (owner.cluster == map->id && owner.server[0] != '\0' &&
            cluster_server(map, owner.server) != NULL)
            return strcmp(owner.server, server->name) == 0;
        has_all &= owner.cluster == map->id && owner.target == copy->id;
    }
    return cluster_entry(server, 0) != NULL &&
           (has_all || is_own_name(server->name));
}

/*
 * Checks that all directories exist, and date from the same run.
 */

static int check_missing(const struct cluster_target *copy, bool is_forced)
{
    if (access(FORMATTED("%s/target", copy->directory), R_OK) != 0 &&
        errno == EACCES)
        return tool_fail(copy->directory, "%m: run the command with sudo");
    tool_error(copy->directory, "does not hold target %u%s", copy->id,
               is_forced ? ""
                         : ": mount its disk, and put it back if it was saved. "
                           "--force goes on without it");
    return is_forced ? 0 : -1;
}

/* Check that a directory dates from one run, the same as `first`.
 * @param first  an existing directory, or NULL. */
static int check_time(const struct cluster_target *copy,
                      const struct cluster_target *first)
{
    struct run_marks ours, theirs;

    run_marks_read(copy->directory, &ours);
    if (ours.nruns > 1)
        return tool_fail(
            copy->directory,
            "has files of two times: it was not emptied before the "
            "backup was unpacked. `capstan restore FILE` does both");
    if (first == NULL)
        return 0;
    run_marks_read(first->directory, &theirs);
    if (ours.run == theirs.run)
        return 0;
    return tool_fail(
        copy->directory,
        "is of another time than %s: a backup needs all directories of "
        "the server, as `capstan save` takes them. If a disk had failed, "
        "empty its directories and give --force",
        first->directory);
}

static int check_server(const struct cluster *map,
                        const struct cluster_server *server, bool is_forced)
{
    const struct cluster_target *copy, *first = NULL;
    int rc = 0;

    for (unsigned i = 0; (copy = cluster_entry(server, i)) != NULL; i++) {
        if (!directories_have(map, copy))
            rc |= check_missing(copy, is_forced ||
                                          (copy->slice_state != SLICE_NONE &&
                                           copy->slice_state != SLICE_ACTIVE));
        else if (check_time(copy, first) != 0)
            rc = -1;
        else if (first == NULL)
            first = copy;
    }
    return rc;
}

int directories_check(const struct cluster *map, bool is_forced)
{
    int count = 0, rc = 0;

    for (unsigned i = 0; i < map->servers_count; i++)
        if (directories_are_here(map, &map->servers[i])) {
            rc |= check_server(map, &map->servers[i], is_forced);
            count++;
        }
    return rc != 0 ? -1 : count;
}

/*
 * Servers that run.
 */

static bool is_locked(const char *directory)
{
    bool is;
    int fd;

    fd = open(FORMATTED("%s/target", directory), O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    is = flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
    close(fd);
    return is;
}

int directories_check_unused(const struct cluster *map)
{
    const struct cluster_target *copy;

    for (unsigned i = 0; i < map->servers_count; i++)
        for (unsigned j = 0;
             (copy = cluster_entry(&map->servers[i], j)) != NULL; j++)
            if (is_locked(copy->directory))
                return tool_fail(copy->directory,
                                 "its server runs: stop all servers first");
    return 0;
}

/* Start a nonblocking connect to a copy. @return the socket, or -1. */
static int begin_connect(const struct cluster_target *copy)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list;
    int fd;

    if (copy == NULL ||
        getaddrinfo(copy->server->node, copy->service, &hints, &list) != 0)
        return -1;
    fd = socket(list->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, list->ai_addr, list->ai_addrlen) != 0 &&
        errno != EINPROGRESS) {
        close(fd);
        fd = -1;
    }
    freeaddrinfo(list);
    return fd;
}

/* True if the socket connects before the deadline. Closes it. */
static bool connects(int fd, uint64_t until_ns)
{
    struct pollfd wanted = {.fd = fd, .events = POLLOUT};
    uint64_t now = tool_now_ns();
    int ms = now < until_ns ? (int)((until_ns - now) / NS_PER_MS) : 0;
    bool is_connected = poll(&wanted, 1, ms) == 1 && wanted.revents == POLLOUT;

    close(fd);
    return is_connected;
}

/* Connect to one port of each server.
 * @return the first that accepts, or NULL. */
static const struct cluster_server *
find_running(const struct cluster_server *servers, unsigned count)
{
    const struct cluster_server *running = NULL;
    uint64_t until_ns;
    int fds[AT_ONCE];

    for (unsigned i = 0; i < count; i++)
        fds[i] = begin_connect(cluster_entry(&servers[i], 0));
    until_ns = tool_now_ns() + CONNECT_NS;
    for (unsigned i = 0; i < count; i++)
        if (fds[i] >= 0 && connects(fds[i], until_ns) && running == NULL)
            running = &servers[i];
    return running;
}

int directories_check_stopped(const struct cluster *map)
{
    for (unsigned i = 0; i < map->servers_count; i += AT_ONCE) {
        unsigned left = map->servers_count - i;
        const struct cluster_server *running =
            find_running(&map->servers[i], left < AT_ONCE ? left : AT_ONCE);

        if (running != NULL)
            return tool_fail(running->name,
                             "the server runs: stop all servers first");
    }
    return 0;
}
