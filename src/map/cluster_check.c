/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * From the strings of a cluster file to a cluster map: defaults are filled in,
 * rules between fields are held, and what must be unique is shown to be.
 *
 * Two entries of one node must share neither service (the second could not
 * listen) nor directory (they would eat each other's data). So each claims
 * its values in one search tree.
 */
#include "map/cluster_raw.h"

#include <errno.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/format.h"
#include "base/inode.h"
#include "base/mem.h"
#include "base/rdma.h"
#include "map/cluster.h"

#define STRIPE_SIZE_DEFAULT (1u << 20)
#define PROVIDER_DEFAULT "capstan-tcp"
#define METRICS_NODE_DEFAULT "127.0.0.1"

static int check_id(const struct cluster_source *source, const char *text,
                    uint64_t *id_out)
{
    static const char digits[] = "0123456789abcdefABCDEF";
    size_t len = strlen(text);

    if (len > 16 || strspn(text, digits) != len)
        return cluster_refuse(source, "cluster",
                              "'%.64s' is not 1 to 16 hexadecimal digits",
                              text);
    *id_out = strtoull(text, NULL, 16);
    if (*id_out == 0)
        return cluster_refuse(source, "cluster", "must not be 0");
    return 0;
}

int cluster_check_deployment(const struct cluster_source *source,
                             struct cluster *cluster)
{
    const struct raw_deployment *raw = &cluster->raw->deployment;
    struct cluster_deployment *record = &cluster->deployment;
    int rc = check_id(source, cluster->raw->cluster, &cluster->id);

    *record = (struct cluster_deployment){.copies = 1, .etcd_hosts = {1, 2, 3}};
    if (rc != 0 || raw->servers == NULL)
        return rc;
    if (raw->etcd_hosts_count > DEPLOYMENT_ETCD_MAX)
        return cluster_refuse(source, "deployment.etcd_hosts",
                              "has more than %d", DEPLOYMENT_ETCD_MAX);
    if (strlen(raw->provider) >= sizeof(record->provider))
        return cluster_refuse(source, "deployment.provider", "is too long");
    record->cluster = cluster->id;
    record->servers = (unsigned)raw_number(raw->servers);
    record->targets = (unsigned)raw_number(raw->targets);
    if (raw->copies != NULL)
        record->copies = (unsigned)raw_number(raw->copies);
    record->is_round_robin = raw_is_true(raw->round_robin);
    record->stripe_size = (uint32_t)raw_number(raw->stripe_size);
    snprintf(record->provider, sizeof(record->provider), "%s", raw->provider);
    record->etcd_port = (unsigned)raw_number(raw->etcd_port);
    for (unsigned i = 0; i < raw->etcd_hosts_count; i++)
        record->etcd_hosts[i] = (unsigned)raw_number(raw->etcd_hosts[i]);
    return 0;
}

/* "HOST:PORT" or "[IPv6]:PORT". */
static bool is_place(const char *text)
{
    static const char digits[] = "0123456789", wrong[] = " \t\r\n/@?#%\"\\";
    const char *colon = strrchr(text, ':');
    size_t len = colon != NULL ? (size_t)(colon - text) : 0;
    bool is_bare = len > 0 && text[0] != '[' && memchr(text, ':', len) == NULL;
    bool is_ipv6 = len > 2 && text[0] == '[' && text[len - 1] == ']';

    return (is_bare || is_ipv6) && strpbrk(text, wrong) == NULL &&
           strspn(colon + 1, digits) == strlen(colon + 1) &&
           strlen(colon + 1) <= 5 && atoi(colon + 1) > 0 &&
           atoi(colon + 1) <= UINT16_MAX;
}

static int check_etcd(const struct cluster_source *source,
                      struct cluster *cluster)
{
    char **etcd = cluster->etcd = cluster->raw->etcd;

    cluster->etcd_count = cluster->raw->etcd_count;
    for (unsigned i = 0; i < cluster->etcd_count; i++) {
        if (!is_place(etcd[i] + (strncmp(etcd[i], "https://", 8) == 0 ? 8 : 0)))
            return cluster_refuse(source, FORMATTED("etcd[%u]", i),
                                  "'%.64s' is not HOST:PORT or [IPv6]:PORT, "
                                  "alone or behind https://",
                                  etcd[i]);
        for (unsigned j = 0; j < i; j++)
            if (strcmp(etcd[j], etcd[i]) == 0)
                return cluster_refuse(source, FORMATTED("etcd[%u]", i),
                                      "is named twice");
    }
    return 0;
}

/* "PORT", "HOST:PORT" or "[IPv6]:PORT". */
static int check_metrics(const struct cluster_source *source, unsigned index,
                         const char *text, struct cluster_server *server)
{
    const char *colon = strrchr(text, ':');
    const char *port = colon != NULL ? colon + 1 : text;
    size_t len = colon != NULL ? (size_t)(colon - text) : 0;
    char path[CLUSTER_PATH_MAX];
    int rc;

    snprintf(path, sizeof(path), "servers[%u].metrics", index);
    rc = cluster_check_number(source, path, port, 1, UINT16_MAX);
    if (rc != 0)
        return rc;
    if (len > 2 && text[0] == '[' && text[len - 1] == ']') {
        text++;
        len -= 2;
    } else if (colon != NULL && (len == 0 || memchr(text, ':', len) != NULL)) {
        return cluster_refuse(source, path,
                              "'%.64s' is not PORT, HOST:PORT or [IPv6]:PORT",
                              text);
    }
    server->metrics_port = port;
    server->metrics_node = mem_strdup(len > 0 ? text : METRICS_NODE_DEFAULT);
    if (server->metrics_node == NULL)
        return -ENOMEM;
    if (len > 0)
        server->metrics_node[len] = '\0';
    return 0;
}

static uint8_t copy_number(const char *text)
{
    return text != NULL ? (uint8_t)raw_number(text) : COPY_NONE;
}

static int take_list(const struct raw_target *raw, unsigned count,
                     const struct cluster_server *server,
                     struct cluster_target **targets_out)
{
    if (count > 0 &&
        (*targets_out = mem_calloc(count, sizeof(**targets_out))) == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < count; i++, raw++)
        (*targets_out)[i] = (struct cluster_target){
            .id = (uint16_t)raw_number(raw->id),
            .copy = copy_number(raw->copy),
            .replaces = copy_number(raw->replaces),
            .discards = raw_is_true(raw->discards),
            .fill_mib_s = (uint32_t)raw_number(raw->fill_mib_s),
            .service = raw->service,
            .directory = raw->directory,
            .device = raw->device,
            .is_buffered = raw->buffered == NULL || raw_is_true(raw->buffered),
            .caches_all = raw_is_true(raw->buffered),
            .server = server};
    return 0;
}

static int check_server(const struct cluster_source *source, unsigned index,
                        const struct raw_server *raw,
                        struct cluster_server *server)
{
    int rc;

    *server = (struct cluster_server){.name = raw->name,
                                      .node = raw->node,
                                      .rdma = raw->rdma,
                                      .targets_count = raw->targets_count,
                                      .copies_count = raw->copies_count,
                                      .discards = raw->discards,
                                      .discards_count = raw->discards_count,
                                      .is_leaving = raw_is_true(raw->leaving)};
    rc = take_list(raw->targets, raw->targets_count, server, &server->targets);
    if (rc == 0)
        rc = take_list(raw->copies, raw->copies_count, server, &server->copies);
    if (rc == 0 && raw->metrics != NULL)
        rc = check_metrics(source, index, raw->metrics, server);
    return rc == 0 ? cluster_take_disks(raw, server) : rc;
}

static int check_servers(const struct cluster_source *source,
                         struct cluster *cluster)
{
    const struct raw_cluster *raw = cluster->raw;
    int rc = 0;

    if (raw->servers_count == 0)
        return cluster_refuse(source, "servers", "has no server");
    cluster->servers =
        mem_calloc(raw->servers_count, sizeof(*cluster->servers));
    if (cluster->servers == NULL)
        return -ENOMEM;
    cluster->servers_count = raw->servers_count;
    for (unsigned i = 0; rc == 0 && i < raw->servers_count; i++) {
        rc = check_server(source, i, &raw->servers[i], &cluster->servers[i]);
        cluster->ntargets += cluster->servers[i].targets_count;
    }
    if (rc == 0 && cluster->ntargets == 0)
        return cluster_refuse(source, "servers", "have no target");
    if (rc == 0 && cluster->ntargets > TARGETS_MAX)
        return cluster_refuse(source, "servers", "more than %d targets",
                              TARGETS_MAX);
    return rc;
}

/* The values that must be unique. After a failure, further claims do nothing. */
struct claims {
    const struct cluster_source *source;
    void *tree; /* tsearch(3); each text is followed by its owner's path */
    char path[CLUSTER_PATH_MAX]; /* the current server or entry */
    int rc;
};

static int by_text(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* Claim a field's value, if it is given, within a node or ("") the cluster. */
static void claim(struct claims *claims, const char *field, const char *node,
                  const char *value)
{
    char *text, **found;

    if (claims->rc != 0 || value == NULL)
        return;
    if (asprintf(&text, "%s\n%s\n%s%c%s", value, node, field, 0, claims->path) <
        0) {
        claims->rc = -ENOMEM;
        return;
    }
    found = tsearch(text, &claims->tree, by_text);
    if (found != NULL && *found == text)
        return;
    claims->rc =
        found == NULL
            ? -ENOMEM
            : cluster_refuse(claims->source,
                             FORMATTED("%s.%s", claims->path, field),
                             "is that of %s too", strchr(*found, 0) + 1);
    free(text);
}

static void claim_place(struct claims *claims, const char *node,
                        const struct raw_target *entry)
{
    claim(claims, "service", node, entry->service);
    claim(claims, "directory", node, entry->directory);
    claim(claims, "device", node, entry->device);
}

static int check_unique(const struct cluster_source *source,
                        const struct cluster *cluster)
{
    const struct raw_coding *coding = &cluster->raw->erasure_coding;
    struct claims claims = {.source = source};

    for (unsigned i = 0; i < cluster->servers_count; i++) {
        const struct raw_server *raw = &cluster->raw->servers[i];

        snprintf(claims.path, CLUSTER_PATH_MAX, "servers[%u]", i);
        claim(&claims, "name", "", raw->name);
        for (unsigned j = 0; j < raw->targets_count; j++) {
            const char *id = raw->targets[j].id;

            snprintf(claims.path, CLUSTER_PATH_MAX, "servers[%u].targets[%u]",
                     i, j);
            claim_place(&claims, raw->node, &raw->targets[j]);
            claim(&claims, "id", "", id + strspn(id, "0"));
        }
        for (unsigned j = 0; j < raw->copies_count; j++) {
            snprintf(claims.path, CLUSTER_PATH_MAX, "servers[%u].copies[%u]", i,
                     j);
            claim_place(&claims, raw->node, &raw->copies[j]);
        }
    }
    for (unsigned j = 0; j < coding->targets_count; j++) {
        const struct cluster_server *server =
            cluster_server(cluster, coding->targets[j].server);

        snprintf(claims.path, CLUSTER_PATH_MAX, "erasure_coding.targets[%u]",
                 j);
        if (server != NULL)
            claim_place(&claims, server->node, &coding->targets[j]);
    }
    tdestroy(claims.tree, free);
    return claims.rc;
}

static int by_id(const void *a, const void *b)
{
    const struct cluster_target *const *x = a, *const *y = b;

    return (int)(*x)->id - (int)(*y)->id;
}

/* List all targets, ordered by id. */
static int list_targets(struct cluster *cluster)
{
    unsigned n = 0;

    cluster->targets = mem_calloc(cluster->ntargets, sizeof(*cluster->targets));
    cluster->target_ids =
        mem_calloc(cluster->ntargets, sizeof(*cluster->target_ids));
    if (cluster->targets == NULL || cluster->target_ids == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < cluster->servers_count; i++)
        for (unsigned j = 0; j < cluster->servers[i].targets_count; j++)
            cluster->targets[n++] = &cluster->servers[i].targets[j];
    qsort(cluster->targets, n, sizeof(*cluster->targets), by_id);
    for (unsigned i = 0; i < n; i++)
        cluster->target_ids[i] = cluster->targets[i]->id;
    members_set(&cluster->members, cluster->id, cluster->target_ids, n);
    return 0;
}

/* A default that is 0 or not given is ours to choose. */
static int check_defaults(const struct cluster_source *source,
                          struct cluster *cluster)
{
    const struct raw_defaults *raw = &cluster->raw->defaults;
    uint64_t stripe_size = raw_number(raw->stripe_size);
    uint64_t width = raw_number(raw->width);

    if (stripe_size % STRIPE_SIZE_MIN != 0)
        return cluster_refuse(source, "defaults.stripe_size",
                              "%s is not a multiple of %u", raw->stripe_size,
                              STRIPE_SIZE_MIN);
    cluster->stripe_size =
        stripe_size != 0 ? (uint32_t)stripe_size : STRIPE_SIZE_DEFAULT;
    if (width == 0)
        width = LAYOUT_WIDTH_MAX;
    /* More than there are means all of them, as in capstan_layout. */
    cluster->width =
        (uint16_t)(width < cluster->ntargets ? width : cluster->ntargets);
    cluster->fill_mib_s = (uint32_t)raw_number(raw->fill_mib_s);
    return 0;
}

/* Servers call each other over RDMA, and a client takes one network for all. */
static int check_rdma(const struct cluster_source *source,
                      struct cluster *cluster)
{
    const struct raw_cluster *raw = cluster->raw;
    bool has_rdma = cluster->servers[0].rdma != NULL;
    char path[CLUSTER_PATH_MAX];

    for (unsigned i = 1; i < cluster->servers_count; i++) {
        if ((cluster->servers[i].rdma != NULL) == has_rdma)
            continue;
        snprintf(path, sizeof(path), "servers[%u].rdma", has_rdma ? i : 0);
        return cluster_refuse(source, path,
                              "is missing: all servers have it, or none");
    }
    if (!has_rdma)
        return raw->rdma_provider == NULL
                   ? 0
                   : cluster_refuse(source, "rdma_provider",
                                    "no server has an address `rdma`");
    if (strcmp(cluster->provider, PROVIDER_DEFAULT) != 0)
        return cluster_refuse(source, "provider",
                              "must be " PROVIDER_DEFAULT " where servers have "
                              "`rdma`; rdma_provider names the card's");
    cluster->rdma_provider =
        raw->rdma_provider != NULL ? raw->rdma_provider : RDMA_PROVIDER;
    return 0;
}

int cluster_check(const struct cluster_source *source, struct cluster *cluster)
{
    const struct raw_cluster *raw = cluster->raw;
    int rc = cluster_check_deployment(source, cluster);

    cluster->version = raw_number(raw->version);
    cluster->restored_from = raw_number(raw->restored_from);
    cluster->provider =
        raw->provider != NULL ? raw->provider : PROVIDER_DEFAULT;
    if (rc == 0)
        rc = cluster_check_auth(source, cluster);
    if (rc == 0)
        rc = check_etcd(source, cluster);
    if (rc == 0)
        rc = check_servers(source, cluster);
    if (rc == 0)
        rc = check_rdma(source, cluster);
    if (rc == 0)
        rc = check_unique(source, cluster);
    if (rc == 0)
        rc = list_targets(cluster);
    if (rc == 0)
        rc = cluster_check_copies(source, cluster);
    if (rc == 0)
        rc = cluster_check_generations(source, cluster);
    if (rc == 0)
        rc = check_defaults(source, cluster);
    if (rc == 0)
        rc = cluster_check_slices(source, cluster);
    return rc == 0 ? cluster_check_cards(source, cluster) : rc;
}
