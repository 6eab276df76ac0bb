/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan up` makes the files of a new cluster, or changes those of an old one
 * as the options ask: authentication, network, copies, addresses.
 *
 * Possible failure modes are: options that contradict the cluster, a root that
 * holds other data, no etcd for copies.
 */
#include "admin/deploy/up.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/deploy/copies.h"
#include "admin/deploy/etcd.h"
#include "admin/deploy/etcd_tls.h"
#include "console/tool.h"

int up_read_shape(struct up *up)
{
    int rc = deploy_shape_read(up->root, &up->shape);

    up->shape.hosts = up->hosts.count > 0 ? &up->hosts : NULL;
    cards_read(up->root, &up->shape, &up->hosts);
    return rc == 0 ? 0 : -1;
}

/* Check that etcd is installed. Called before anything is changed. */
int up_find_etcd(struct up *up, const struct deploy_shape *shape)
{
    char path[PATH_MAX];

    if (deploy_etcd_members(shape) == 0)
        return 0;
    if (up->hosts.count == 0)
        return deploy_etcd_runs(up->root, 1) ? 0 : deploy_etcd_find(path);
    return hosts_find_etcd(shape, up_task(up).wait_sec);
}

/* Check that etcd is installed, if this many copies need it. Skipped for hosts
 * that already have members: they report it when they start them. */
static int find_etcd(struct up *up, unsigned copies)
{
    struct deploy_shape shape = up->shape;

    shape.copies = copies;
    return up->hosts.count > 0 && shape.etcd_count > 0
               ? 0
               : up_find_etcd(up, &shape);
}

/* Change the authentication, and stop all servers: servers and clients read it
 * only when they start. */
static int change_auth(struct up *up, enum auth_kind auth)
{
    bool alive[DEPLOY_SERVERS_MAX];
    unsigned n = up_count_alive(up, alive);

    printf("authentication changes from %s to %s",
           auth_kind_name(up->shape.auth), auth_kind_name(auth));
    if (n > 0)
        printf(": %u server%s started anew", n, n == 1 ? " is" : "s are");
    putchar('\n');
    fflush(stdout);
    if (up_pull_map(up) != 0 || up_stop_all(up) != 0 ||
        deploy_auth_change(up->root, &up->shape, auth) != 0)
        return -1;
    up->shape.auth = auth;
    return 0;
}

/* Apply --auth, and make a missing secret, unless running servers have read an
 * earlier one: a new one would lock everybody out. */
static int check_auth(struct up *up, const struct up_options *options)
{
    enum auth_kind auth = up->shape.auth;
    bool alive[DEPLOY_SERVERS_MAX];

    if (options->auth != NULL)
        auth_kind_find(options->auth, &auth);
    if (auth != AUTH_NONE &&
        (up->shape.auth == AUTH_NONE || up_count_alive(up, alive) == 0) &&
        deploy_secret_make(up->root) != 0)
        return -1;
    return auth != up->shape.auth ? change_auth(up, auth) : 0;
}

/* Write the hosts' record, and the file `new`, which allows target directories
 * to be made until all targets have answered. */
static int make_record(struct up *up)
{
    char path[PATH_MAX];
    int fd;

    if (deploy_has_servers(up->root))
        return tool_fail(up->root,
                         "holds data of servers, but no cluster file; "
                         "choose another --root");
    if (deploy_root_check(up->root) != 0 ||
        hosts_write(up->root, &up->hosts) != 0)
        return -1;
    tool_path(path, "%s/new", up->root);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0666);
    if (fd < 0)
        return tool_fail(path, "%m");
    close(fd);
    return 0;
}

/* Make the files of a new cluster. The cluster file comes last, so all that it
 * names has existed. */
static int make_cluster(struct up *up, const struct up_options *options)
{
    char record[PATH_MAX];
    int rc;

    if (up_options_hosts(options, up->root, NULL, &up->hosts) != 0 ||
        up_options_shape(options, &up->hosts, &up->shape) != 0 ||
        up_find_etcd(up, &up->shape) != 0 ||
        (up->hosts.count > 0 && hosts_find_addresses(&up->hosts) != 0) ||
        up_choose_network(up, options) != 0 ||
        (up->shape.auth != AUTH_NONE && deploy_secret_make(up->root) != 0))
        return -1;
    up->is_made = up->shape.has_key = true;
    tool_path(record, "%s/hosts", up->root);
    unlink(record); /* of an `up` that did not get as far as the cluster file */
    if (up->hosts.count > 0)
        rc = make_record(up);
    else
        rc = deploy_directories_make(up->root, 1, up->shape.servers,
                                     up->shape.targets);
    return rc == 0 && etcd_tls_allow(up->root) == 0
               ? deploy_shape_write(up->root, &up->shape)
               : -1;
}

/* Add etcd to a cluster whose copies date from a release without it. */
static int check_etcd(struct up *up)
{
    struct deploy_etcd etcd;

    deploy_etcd_read(up->root, &etcd);
    if (up->shape.copies < 2 || etcd.members > 0)
        return 0;
    puts("servers agree on copies by etcd now: all are started anew");
    fflush(stdout);
    return up_renumber(up);
}

/* Apply --copies, which can only rise. A first map without etcd is written anew
 * and all servers stop, since servers and clients read it when they start. */
static int check_copies(struct up *up, const struct up_options *options)
{
    unsigned copies = up->shape.copies;

    if (options->copies == 0 || options->copies == copies)
        return check_etcd(up);
    if (options->copies < copies)
        return tool_fail("--copies",
                         "the cluster has %u; copies cannot be taken away",
                         copies);
    up->shape.copies = (unsigned)options->copies;
    if (deploy_copies_check(&up->shape) != 0)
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
               : deploy_copies_make(up->root, &up->shape, 1, up->shape.servers);
}

static int adopt_cluster(struct up *up, const struct up_options *options)
{
    unsigned copies =
        options->copies != 0 ? (unsigned)options->copies : up->shape.copies;

    if (up_options_compare(options, up->root, &up->shape) != 0 ||
        up_options_hosts(options, up->root, &up->shape, &up->hosts) != 0 ||
        up_read_shape(up) != 0 || find_etcd(up, copies) != 0 ||
        (options->has_shrunk && up_shrink(up) != 0))
        return -1;
    if (up->hosts.count == 0)
        return up_options_etcd(options, &up->shape) == 0 &&
                       check_auth(up, options) == 0 &&
                       up_change_network(up, options) == 0 &&
                       check_copies(up, options) == 0
                   ? up_add_etcd(up, options)
                   : -1;
    if ((options->agent != NULL && hosts_write(up->root, &up->hosts) != 0) ||
        hosts_find_addresses(&up->hosts) != 0 || check_auth(up, options) != 0 ||
        up_change_network(up, options) != 0 || check_copies(up, options) != 0)
        return -1;
    if (hosts_have_moved(up->root, &up->hosts) && up_renumber(up) != 0)
        return -1;
    return up_add_etcd(up, options);
}

int up_prepare(struct up *up, const struct up_options *options)
{
    int rc = deploy_shape_read(up->root, &up->shape);

    if (rc == 0)
        return adopt_cluster(up, options);
    return rc > 0 ? make_cluster(up, options) : -1;
}
