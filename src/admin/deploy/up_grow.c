/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Adds servers to a running cluster of `capstan up`, and removes them.
 *
 * The steps of growth: the cluster file names an etcd, and all existing servers
 * run; new hosts are checked, and added to the record; their servers are added
 * to the map in etcd; `up` starts what is missing.
 *
 * Possible failure modes are: etcd is not installed or its hosts are missing, a
 * new host does not answer or has no card (no server is added), a new server does
 * not start (it is in the map, without copies).
 */
#include "admin/deploy/up.h"

#include <stdlib.h>

#include "admin/deploy/missing.h"
#include "admin/deploy/ports.h"
#include "admin/deploy/raise.h"
#include "base/shell.h"
#include "console/tool.h"

#define STOP_WAIT_SEC 10
#define PULLS 5

static void renew_deadline(struct up *up)
{
    up->deadline_ns = tool_now_ns() + up->wait_ns;
}

/* List in `new` the hosts of `server add`, or of --hosts if without servers. */
static int find_new_hosts(const struct up *up, const struct up_options *options,
                          struct hosts *new)
{
    const char *names =
        options->added != NULL ? options->added : options->hosts;
    struct hosts asked = {0};
    int rc = names != NULL && up->hosts.count > 0 && !up->is_made
                 ? hosts_parse(names, &asked)
                 : 0;

    for (unsigned i = 0; rc == 0 && i < asked.count; i++) {
        unsigned at = hosts_find(&up->hosts, asked.list[i].name);

        if (at == HOSTS_NONE || options->added != NULL ||
            !hosts_has_servers(&up->hosts, at, &up->shape))
            rc = hosts_parse(asked.list[i].name, new);
    }
    hosts_destroy(&asked);
    return rc;
}

/*
 * etcd.
 */

static bool has_member(const struct up *up, unsigned host)
{
    for (unsigned n = 0; n < deploy_etcd_members(&up->shape); n++)
        if (up->shape.etcd_hosts[n] == hosts_number(&up->hosts, host))
            return true;
    return false;
}

/* Check that enough hosts are up to change the map: most members of etcd or, if
 * there is no etcd yet, all hosts, which must learn of it. Any other missing
 * host learns of the change when it is back. */
static int check_hosts(struct up *up)
{
    struct hosts_task task = up_task(up);
    bool has_etcd = up->shape.etcd_count > 0;

    memset(up->cards, 0, up->hosts.count * sizeof(*up->cards));
    task.cards = up->cards;
    task.heard = up->answers;
    if (hosts_find_cards(&task) == 0 ||
        (has_etcd &&
         missing_spares_etcd(&up->hosts, &up->shape, up->answers))) {
        renew_deadline(up);
        return 0;
    }
    for (unsigned i = 0; i < up->hosts.count && !tool_interrupted(); i++)
        if (!up->answers[i].is_up && (!has_etcd || has_member(up, i)))
            tool_error(
                up->hosts.list[i].name,
                "servers cannot change without it: %s. Start it, and give "
                "the command again",
                has_etcd ? "it has a member of etcd, which keeps the map"
                         : "it must learn of etcd first");
    return -1;
}

/* Add an etcd of one member, if one is needed. That is enough, since without
 * copies the loss of any host stops programs anyway. */
int up_add_etcd(struct up *up, const struct up_options *options)
{
    struct hosts new = {0};
    unsigned ports[ETCD_PORTS];
    struct deploy_etcd etcd;
    int rc = find_new_hosts(up, options, &new);
    bool is_change = new.count > 0 || options->needs_etcd;
    bool is_needed = is_change || options->etcd_hosts != NULL || up->raise != 0;

    hosts_destroy(&new);
    up->changes_servers = is_change && up->hosts.count > 0;
    if (rc == 0 && up->changes_servers && !options->has_shrunk)
        rc = check_hosts(up);
    if (rc != 0 || !is_needed || deploy_etcd_members(&up->shape) > 0)
        return rc;
    up->shape.etcd_count = up->shape.etcd_hosts[0] = 1;
    if (up_find_etcd(up, &up->shape) != 0 || ports_find(ports, ETCD_PORTS) != 0)
        return -1;
    deploy_etcd_choose(up->root, &up->shape, &(struct deploy_etcd){0}, ports,
                       &etcd);
    printf("etcd, which moves need, runs at %s from now on\n", etcd.places[0]);
    fflush(stdout);
    renew_deadline(up);
    return deploy_map_add_etcd(up->root, etcd.places[0]);
}

/*
 * More servers.
 */

/* Check that the hosts answer; if the cluster has RDMA, choose their cards. */
static int ask_cards(struct up *up, struct hosts *asked)
{
    struct hosts_task task = up_task(up);
    bool has_rdma = cards_address(&up->shape, 0)[0] != '\0';
    char why[CARDS_WHY_MAX];

    memset(up->cards, 0, asked->count * sizeof(*up->cards));
    task.hosts = asked;
    task.cards = up->cards;
    if (hosts_find_cards(&task) != 0)
        return -1;
    if (has_rdma && !cards_choose(&up->shape, asked, up->cards, why))
        return tool_fail("RDMA", "%s", why);
    if (strchr(up->hosts.list->cards, ',') != NULL)
        cards_choose_further(asked, up->cards);
    return 0;
}

/* Resolve the new hosts, and choose their cards. Old hosts that are up show the
 * cards' network, and keep theirs. A missing one is not asked, since a new one
 * may be its replacement. */
static int greet(struct up *up, const struct hosts *new)
{
    struct hosts *hosts = &up->hosts, asked = *hosts;
    int rc;

    if (hosts_find_addresses(hosts) != 0)
        return -1;
    asked.count = 0;
    asked.list = calloc(hosts->count, sizeof(*asked.list));
    if (asked.list == NULL)
        return tool_fail("up", "%m");
    for (unsigned i = 0; i < hosts->count; i++)
        if (up->answers[i].is_up ||
            hosts_find(new, hosts->list[i].name) != HOSTS_NONE)
            asked.list[asked.count++] = hosts->list[i];
    rc = ask_cards(up, &asked);
    for (unsigned i = 0; i < asked.count; i++)
        hosts->list[hosts_find(hosts, asked.list[i].name)] = asked.list[i];
    hosts_destroy(&asked);
    cards_read(up->root, &up->shape, hosts);
    return rc;
}

static int add_server(const struct up *up, unsigned server)
{
    char name[DEPLOY_NAME_MAX], directory[PATH_MAX];
    struct cluster_edit edit = {.server = name, .directory = directory};

    if (deploy_has(&up->shape, server))
        return 0;
    deploy_server_address(&up->shape, server, &edit);
    snprintf(name, sizeof(name), "s%u", server);
    tool_path(directory, "%s/%s",
              up->hosts.count > 0 ? up->hosts.root : up->root, name);
    return copies_add_server(up->root, &edit);
}

static int add_hosts(struct up *up, const struct hosts *new)
{
    struct hosts *hosts = &up->hosts;
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < new->count; i++) {
        hosts_set_removed(hosts, new->list[i].name, false);
        if (hosts_find(hosts, new->list[i].name) == HOSTS_NONE)
            rc = hosts_parse(new->list[i].name, hosts);
    }
    if (rc == 0 &&
        (hosts->count + hosts->skipped) * hosts->each > DEPLOY_SERVERS_MAX)
        return tool_fail("--hosts", "more than %u servers", DEPLOY_SERVERS_MAX);
    if (rc != 0 || greet(up, new) != 0 || hosts_write(up->root, hosts) != 0)
        return -1;
    for (unsigned i = 0; rc == 0 && i < new->count * hosts->each; i++) {
        unsigned host = hosts_find(hosts, new->list[i / hosts->each].name);

        rc = add_server(up, hosts_first(hosts, host) + i % hosts->each);
    }
    return rc;
}

static int add_here(struct up *up, const char *name)
{
    unsigned server = 0;
    int len = 0;

    sscanf(name, "s%2u%n", &server, &len);
    if (name[len] != '\0' || server < 1 || server > DEPLOY_HERE_MAX)
        return tool_fail(name,
                         "the cluster is on this machine alone, where servers "
                         "are called s1 to s%d",
                         DEPLOY_HERE_MAX);
    return deploy_find_server(up->program) == 0 ? add_server(up, server) : -1;
}

int up_grow(struct up *up, const struct up_options *options)
{
    bool is_here = up->hosts.count == 0 && options->added != NULL;
    struct hosts new = {0};
    unsigned before;
    int rc = up_read_shape(up) == 0 ? find_new_hosts(up, options, &new) : -1;
    bool grows = is_here || new.count > 0;

    before = deploy_count(&up->shape);
    renew_deadline(up);
    if (rc == 0 && grows)
        rc = is_here ? add_here(up, options->added) : add_hosts(up, &new);
    hosts_destroy(&new);
    if (rc != 0 || !grows)
        return rc;
    renew_deadline(up);
    if (up_read_shape(up) == 0 && up_make_copies(up) == 0 && up_start(up) == 0)
        return (int)(deploy_count(&up->shape) - before);
    return tool_fail("up",
                     "the new servers are in the map, and have no copies: give "
                     "the command again, or `capstan server remove` them");
}

/*
 * Fewer servers.
 */

/* Purge a host, and drop it from the record, even if it is silent: it may be
 * lost for good.
 * @return -1: it has a newer record, which ours must not catch up with. */
static int drop_host(struct up *up, unsigned index)
{
    struct hosts *hosts = &up->hosts;
    struct hosts_task task = up_task(up);
    unsigned stopped;
    int rc;

    memset(up->answers, 0, sizeof(up->answers));
    up->answers[index].is_reached = true;
    task.answers = up->answers;
    task.is_purge = true;
    task.wait_sec = STOP_WAIT_SEC;
    rc = hosts_stop(&task, &stopped);
    if (rc > 0)
        return -1;
    if (rc < 0)
        tool_error(hosts->list[index].name, "%s there can be deleted",
                   hosts->root);
    printf("host %s has left the cluster\n", hosts->list[index].name);
    hosts->count--;
    hosts->skipped++;
    for (unsigned i = index; i < hosts->count; i++) {
        hosts->list[i] = hosts->list[i + 1];
        hosts->list[i].skipped++;
    }
    return 0;
}

static int drop_idle_hosts(struct up *up)
{
    for (unsigned i = up->hosts.count; i-- > 0;) {
        if (hosts_has_servers(&up->hosts, i, &up->shape))
            continue;
        hosts_set_removed(&up->hosts, up->hosts.list[i].name, true);
        if (has_member(up, i))
            printf("host %s has no server, but a member of etcd: keep it, or "
                   "name three others by `capstan up --root %s "
                   "--etcd-hosts A,B,C`\n",
                   up->hosts.list[i].name, SHELL_QUOTED(up->root));
        else if (drop_host(up, i) != 0)
            return -1;
    }
    fflush(stdout);
    return 0;
}

/* Move etcd to other hosts. The new members begin empty, and the servers fill
 * them. */
int up_move_etcd(struct up *up, const struct up_options *options)
{
    struct deploy_shape before = up->shape;

    if (options->etcd_hosts == NULL)
        return 0;
    if (up_pull_map(up) != 0 || up_read_shape(up) != 0 ||
        up_options_etcd(options, &up->shape) != 0)
        return -1;
    if (before.etcd_count == up->shape.etcd_count &&
        memcmp(before.etcd_hosts, up->shape.etcd_hosts,
               sizeof(before.etcd_hosts)) == 0)
        return 0;
    if (up_find_etcd(up, &up->shape) != 0)
        return -1;
    puts("etcd moves: all servers are started anew");
    if (drop_idle_hosts(up) != 0)
        return -1;
    renew_deadline(up);
    if (hosts_write(up->root, &up->hosts) != 0 || up_stop_all(up) != 0 ||
        deploy_map_renumber(up->root, &up->shape, true) != 0)
        return -1;
    renew_deadline(up);
    return up_start(up);
}

/* Give etcd TLS, once the previous release cannot come back. Three members then
 * begin empty, and the servers need all copies to fill them, so this waits for
 * an `up` that lacks no host. */
int up_secure_etcd(struct up *up)
{
    if (up->missing > 0 || !deploy_etcd_lacks_tls(up->root))
        return 0;
    puts("etcd gets certificates: all servers are started anew");
    fflush(stdout);
    renew_deadline(up);
    if (up_pull_map(up) != 0 || up_read_shape(up) != 0 ||
        up_stop_all(up) != 0 ||
        deploy_auth_change(up->root, &up->shape, up->shape.auth) != 0)
        return -1;
    renew_deadline(up);
    return up_start(up);
}

/* Read the map from etcd, and drop idle hosts: only that map shows that a host
 * has no servers. */
int up_shrink(struct up *up)
{
    int rc = -1;

    for (unsigned i = 0; i < PULLS && rc != 0; i++)
        rc = copies_pull_map(up->root);
    if (rc != 0 || up_read_shape(up) != 0)
        return tool_fail("etcd",
                         "does not tell the map; give the command again");
    if (drop_idle_hosts(up) != 0)
        return -1;
    renew_deadline(up);
    return up->hosts.count > 0 ? hosts_write(up->root, &up->hosts) : 0;
}
