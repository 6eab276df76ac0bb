/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan up` makes the files of a new cluster, or changes those of an old one
 * as the options ask: authentication, network, copies, addresses.
 *
 * Possible failure modes are: options that contradict the cluster, a root that
 * holds other data, no etcd for copies.
 */
#include "tools/deploy/up.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/deploy/copies.h"
#include "tools/deploy/etcd.h"
#include "tools/tool.h"

int up_read_shape(struct up *up)
{
    int rc = local_shape_read(up->root, &up->shape);

    up->shape.hosts = up->hosts.count > 0 ? &up->hosts : NULL;
    cards_read(up->root, &up->shape, &up->hosts);
    return rc == 0 ? 0 : -1;
}

/* Asked before anything is changed. */
int up_find_etcd(struct up *up, const struct local_shape *shape)
{
    char path[PATH_MAX];

    if (local_etcd_members(shape) == 0)
        return 0;
    if (up->hosts.count == 0)
        return local_etcd_runs(up->root, 1) ? 0 : local_etcd_find(path);
    return hosts_find_etcd(shape, up_task(up).wait_sec);
}

/* Hosts that have members tell when they start them. */
static int find_etcd(struct up *up, unsigned copies)
{
    struct local_shape shape = up->shape;

    shape.copies = copies;
    return up->hosts.count > 0 && shape.etcd_count > 0 ? 0
                                                       : up_find_etcd(up, &shape);
}

/* Servers and clients read it when they start, so no server may stay. */
static int change_auth(struct up *up, enum auth_kind auth)
{
    bool alive[LOCAL_SERVERS_MAX];
    unsigned n = up_count_alive(up, alive);

    printf("authentication changes from %s to %s",
           auth_kind_name(up->shape.auth), auth_kind_name(auth));
    if (n > 0)
        printf(": %u server%s started anew", n, n == 1 ? " is" : "s are");
    putchar('\n');
    fflush(stdout);
    if (up_pull_map(up) != 0 || up_stop_all(up) != 0 ||
        local_auth_change(up->root, &up->shape, auth) != 0)
        return -1;
    up->shape.auth = auth;
    return 0;
}

/* Running servers have read a secret: another one would lock everybody out. */
static int check_auth(struct up *up, const struct wish *wish)
{
    enum auth_kind auth = up->shape.auth;
    bool alive[LOCAL_SERVERS_MAX];

    if (wish->auth != NULL)
        auth_kind_find(wish->auth, &auth);
    if (auth != AUTH_NONE &&
        (up->shape.auth == AUTH_NONE || up_count_alive(up, alive) == 0) &&
        local_secret_make(up->root) != 0)
        return -1;
    return auth != up->shape.auth ? change_auth(up, auth) : 0;
}

/* Where all targets have not answered yet, their directories may be made. */
static int make_record(struct up *up)
{
    char path[PATH_MAX];
    int fd;

    if (local_has_servers(up->root)) {
        tool_error(up->root, "holds data of servers, but no cluster file; "
                             "choose another --root");
        return -1;
    }
    if (local_root_check(up->root) != 0 ||
        hosts_write(up->root, &up->hosts) != 0)
        return -1;
    tool_path(path, "%s/new", up->root);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0666);
    if (fd < 0) {
        tool_error(path, "%m");
        return -1;
    }
    close(fd);
    return 0;
}

/* The cluster file comes last: what it names was there once. */
static int make_cluster(struct up *up, const struct wish *wish)
{
    char record[PATH_MAX];
    int rc;

    if (wish_hosts(wish, up->root, NULL, &up->hosts) != 0 ||
        wish_shape(wish, &up->hosts, &up->shape) != 0 ||
        up_find_etcd(up, &up->shape) != 0 ||
        (up->hosts.count > 0 && hosts_find_addresses(&up->hosts) != 0) ||
        up_choose_network(up, wish) != 0 ||
        (up->shape.auth != AUTH_NONE && local_secret_make(up->root) != 0))
        return -1;
    up->is_made = true;
    tool_path(record, "%s/hosts", up->root);
    unlink(record); /* of an `up` that did not get as far as the cluster file */
    if (up->hosts.count > 0)
        rc = make_record(up);
    else
        rc = local_directories_make(up->root, 1, up->shape.servers,
                                    up->shape.targets);
    return rc == 0 ? local_shape_write(up->root, &up->shape) : -1;
}

/* Copies of a time when servers did without. */
static int check_etcd(struct up *up)
{
    struct local_etcd etcd;

    local_etcd_read(up->root, &etcd);
    if (up->shape.copies < 2 || etcd.members > 0)
        return 0;
    puts("servers agree on copies by etcd now: all are started anew");
    fflush(stdout);
    return up_renumber(up);
}

/* More copies than there were. A first map without etcd is written anew, and
 * servers and clients read of them when they start. */
static int check_copies(struct up *up, const struct wish *wish)
{
    unsigned copies = up->shape.copies;

    if (wish->copies == 0 || wish->copies == copies)
        return check_etcd(up);
    if (wish->copies < copies) {
        tool_error("--copies",
                   "the cluster has %u; copies cannot be taken away", copies);
        return -1;
    }
    up->shape.copies = (unsigned)wish->copies;
    if (local_copies_check(&up->shape) != 0)
        return -1;
    if (copies > 1 || up->shape.etcd_count > 0 || up->shape.version > 0) {
        up->raise = up->shape.copies;
        up->shape.copies = copies;
        return check_etcd(up);
    }
    printf(
        "targets get %u copies instead of %u: all servers are started anew\n",
        up->shape.copies, copies);
    fflush(stdout);
    return up_renumber(up);
}

int up_make_copies(const struct up *up)
{
    return up->hosts.count > 0
               ? 0 /* each host makes its own */
               : local_copies_make(up->root, &up->shape, 1, up->shape.servers);
}

static int adopt_cluster(struct up *up, const struct wish *wish)
{
    unsigned copies =
        wish->copies != 0 ? (unsigned)wish->copies : up->shape.copies;

    if (wish_compare(wish, up->root, &up->shape) != 0 ||
        wish_hosts(wish, up->root, &up->shape, &up->hosts) != 0 ||
        up_read_shape(up) != 0 || find_etcd(up, copies) != 0 ||
        (wish->has_shrunk && up_shrink(up) != 0))
        return -1;
    if (up->hosts.count == 0)
        return wish_etcd(wish, &up->shape) == 0 && check_auth(up, wish) == 0 &&
                       up_change_network(up, wish) == 0 &&
                       check_copies(up, wish) == 0
                   ? up_add_etcd(up, wish)
                   : -1;
    if ((wish->agent != NULL && hosts_write(up->root, &up->hosts) != 0) ||
        hosts_find_addresses(&up->hosts) != 0 || check_auth(up, wish) != 0 ||
        up_change_network(up, wish) != 0 || check_copies(up, wish) != 0)
        return -1;
    if (hosts_have_moved(up->root, &up->hosts) && up_renumber(up) != 0)
        return -1;
    return up_add_etcd(up, wish);
}

int up_prepare(struct up *up, const struct wish *wish)
{
    int rc = local_shape_read(up->root, &up->shape);

    if (rc == 0)
        return adopt_cluster(up, wish);
    return rc > 0 ? make_cluster(up, wish) : -1;
}
