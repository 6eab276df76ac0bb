/* SPDX-License-Identifier: BSD-3-Clause */
#include "tools/deploy/wish.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "tools/deploy/copies.h"
#include "tools/tool.h"

#define STRIPE_SIZE_DEFAULT (1u << 20)
#define TARGETS_EACH 4   /* at least, where a cluster may grow */
#define TARGETS_LEAST 12 /* of all: even on 2, 3, 4 and 6 servers */

static int refuse(const char *option, const char *cause)
{
    tool_error(option, "%s", cause);
    return TOOL_USAGE;
}

/* A provider goes into one line of the file, as one word. */
static bool is_provider(const char *provider)
{
    size_t len = strlen(provider);

    for (const char *c = provider; *c != '\0'; c++)
        if (*c <= ' ' || *c > '~')
            return false;
    return len > 0 && len < LOCAL_PROVIDER_MAX;
}

/* And an agent into one of the record. */
static bool is_agent(const char *agent)
{
    return *agent != '\0' && strlen(agent) < HOSTS_AGENT_MAX &&
           strpbrk(agent, "\r\n") == NULL;
}

int wish_check(const struct wish *wish)
{
    enum auth_kind auth;

    if (wish->auth != NULL && !auth_kind_find(wish->auth, &auth)) {
        tool_error("--auth", "'%s' is neither none, secret nor munge",
                   wish->auth);
        return TOOL_USAGE;
    }
    if (wish->stripe_size % 4096 != 0) {
        tool_error("--stripe-size", "%" PRIu64 " is not a multiple of 4096",
                   wish->stripe_size);
        return TOOL_USAGE;
    }
    if (wish->provider != NULL && !is_provider(wish->provider))
        return refuse("--provider", "not the name of a provider");
    if (wish->rdma != NULL && strcmp(wish->rdma, "on") != 0 &&
        strcmp(wish->rdma, "off") != 0)
        return refuse("--rdma", "is neither on nor off");
    if (wish->agent != NULL && !is_agent(wish->agent))
        return refuse("--agent", "not a command of one line");
    if (wish->servers != 0 && (wish->hosts != NULL || wish->servers_each != 0))
        return refuse("--servers", "is for this machine alone; on several "
                                   "hosts it is --servers-each");
    return TOOL_OK;
}

/*
 * Hosts.
 */

/* @return one with servers that is not named, or NULL. */
static const char *find_omitted(const struct hosts *asked,
                                const struct hosts *has,
                                const struct local_shape *there)
{
    for (unsigned i = 0; i < has->count; i++)
        if (hosts_find(asked, has->list[i].name) == HOSTS_NONE &&
            hosts_has_servers(has, i, there))
            return has->list[i].name;
    return NULL;
}

static int compare_hosts(const struct wish *wish, const char *root,
                         const struct local_shape *there,
                         const struct hosts *asked, const struct hosts *has)
{
    const char *omitted = find_omitted(asked, has, there);

    if (asked->count > 0 && (has->count == 0 || omitted != NULL)) {
        tool_error(root,
                   "the cluster here is on %s%s%s; choose another --root, or "
                   "`capstan down --purge` to start anew",
                   has->count > 0 ? "other hosts, among them "
                                  : "this machine alone",
                   has->count > 0 ? omitted : "",
                   has->count > 0 ? ", which `capstan server remove` takes away"
                                  : "");
        return -1;
    }
    if (wish->servers_each != 0 && has->count > 0 &&
        wish->servers_each != has->each) {
        tool_error(root,
                   "the cluster here has --servers-each %u, not %" PRIu64
                   "; choose another --root, or `capstan down --purge` to "
                   "start anew",
                   has->each, wish->servers_each);
        return -1;
    }
    return 0;
}

/* @return 0, with no hosts for this machine alone, or -1. */
static int ask_hosts(const struct wish *wish, bool is_there,
                     struct hosts *hosts)
{
    if (wish->hosts != NULL)
        return hosts_parse(wish->hosts, hosts);
    /* What is there stays where it is. */
    return wish->servers != 0 || is_there || hosts_of_job(hosts) >= 0 ? 0 : -1;
}

static int describe(const struct wish *wish, struct hosts *hosts)
{
    hosts->each = wish->servers_each ? (unsigned)wish->servers_each : 1;
    if (hosts->count * hosts->each <= LOCAL_SERVERS_MAX)
        return local_root_spell(wish->root, hosts->root);
    tool_error("--servers-each", "more than %u servers", LOCAL_SERVERS_MAX);
    return -1;
}

int wish_hosts(const struct wish *wish, const char *root,
               const struct local_shape *there, struct hosts *hosts_out)
{
    bool is_there = there != NULL;
    struct hosts asked = {0}, has = {0};
    int rc = is_there && hosts_read(root, &has) < 0 ? -1 : 0;

    if (rc == 0)
        rc = ask_hosts(wish, is_there, &asked);
    if (rc == 0)
        rc = is_there          ? compare_hosts(wish, root, there, &asked, &has)
             : asked.count > 0 ? describe(wish, &asked)
                               : 0;
    if (rc == 0 && is_there) {
        hosts_destroy(&asked);
        asked = has;
        has = (struct hosts){0};
    }
    hosts_destroy(&has);
    if (rc != 0) {
        hosts_destroy(&asked);
        return -1;
    }
    if (wish->agent != NULL)
        snprintf(asked.agent, sizeof(asked.agent), "%s", wish->agent);
    *hosts_out = asked;
    return 0;
}

/*
 * The shape.
 */

int wish_etcd(const struct wish *wish, struct local_shape *shape)
{
    struct hosts asked = {0};
    unsigned n = 0;

    if (wish->etcd_hosts == NULL)
        return 0;
    if (shape->hosts != NULL && hosts_parse(wish->etcd_hosts, &asked) == 0)
        for (unsigned i = 0; i < shape->hosts->count && n < ETCD_MEMBERS_MAX; i++)
            if (hosts_find(&asked, shape->hosts->list[i].name) != HOSTS_NONE)
                shape->etcd_hosts[n++] = hosts_number(shape->hosts, i);
    shape->etcd_count = n == asked.count ? n : 0;
    hosts_destroy(&asked);
    if (shape->etcd_count == ETCD_MEMBERS_MAX)
        return 0;
    tool_error("--etcd-hosts", "must name three of the cluster's hosts");
    return -1;
}

/* Targets are what moves to new servers, and each costs every stat and sync of a
 * large file a request. One machine and a job of Slurm get no more servers. */
static void choose_targets(const struct wish *wish, struct local_shape *shape)
{
    shape->is_round_robin = wish->targets == 0 && wish->hosts != NULL;
    shape->targets = wish->targets != 0 ? (unsigned)wish->targets : 1;
    while (shape->is_round_robin &&
           (shape->targets < TARGETS_EACH ||
            shape->targets * shape->servers < TARGETS_LEAST))
        shape->targets++;
}

int wish_shape(const struct wish *wish, const struct hosts *hosts,
               struct local_shape *shape)
{
    *shape = (struct local_shape){
        .auth = AUTH_SECRET,
        .servers = hosts->count > 0    ? hosts->count * hosts->each
                   : wish->servers > 0 ? (unsigned)wish->servers
                                       : 1,
        .copies = wish->copies ? (unsigned)wish->copies : 1,
        .stripe_size = wish->stripe_size ? (uint32_t)wish->stripe_size
                                         : STRIPE_SIZE_DEFAULT,
        .hosts = hosts->count > 0 ? hosts : NULL,
    };
    choose_targets(wish, shape);
    if (wish->auth != NULL)
        auth_kind_find(wish->auth, &shape->auth);
    snprintf(shape->provider, sizeof(shape->provider), "%s",
             wish->provider != NULL ? wish->provider : "capstan-tcp");
    if (hosts->count > 0 && strcmp(shape->provider, "shm") == 0) {
        tool_error("--provider", "shm does not leave a machine");
        return -1;
    }
    if (local_copies_check(shape) != 0 || wish_etcd(wish, shape) != 0)
        return -1;
    while (shape->cluster_id == 0)
        if (getrandom(&shape->cluster_id, sizeof(shape->cluster_id), 0) !=
            sizeof(shape->cluster_id)) {
            tool_error("getrandom", "%m");
            return -1;
        }
    return 0;
}

static int other_shape(const char *root, const char *option,
                       unsigned long long has, unsigned long long asked)
{
    tool_error(root,
               "the cluster here has --%s %llu, not %llu; choose another "
               "--root, or `capstan down --purge` to start anew",
               option, has, asked);
    return -1;
}

int wish_compare(const struct wish *wish, const char *root,
                 const struct local_shape *shape)
{
    if (wish->servers != 0 && wish->servers != local_count(shape))
        return other_shape(root, "servers", local_count(shape), wish->servers);
    if (wish->targets != 0 && wish->targets != shape->targets)
        return other_shape(root, "targets", shape->targets, wish->targets);
    if (wish->stripe_size != 0 && wish->stripe_size != shape->stripe_size)
        return other_shape(root, "stripe-size", shape->stripe_size,
                           wish->stripe_size);
    if (wish->provider != NULL &&
        strcmp(wish->provider, shape->provider) != 0) {
        tool_error(root,
                   "the cluster here has --provider '%s', not '%s'; choose "
                   "another --root, or `capstan down --purge` to start anew",
                   shape->provider, wish->provider);
        return -1;
    }
    return 0;
}
