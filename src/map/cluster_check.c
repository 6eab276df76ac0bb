/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * From the strings of a cluster file to a cluster map: numbers are read, limits
 * held, defaults filled in, and what must be unique is shown to be.
 *
 * Two targets of one node must share neither service (the second could not
 * listen) nor directory (they would eat each other's data). Each such rule is
 * one sort of all targets and a look at neighbours; the sort by id comes last
 * and its order stays.
 */
#include "map/cluster_raw.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/inode.h"
#include "base/mem.h"
#include "base/rdma.h"
#include "map/cluster.h"

#define STRIPE_SIZE_DEFAULT (1u << 20)
#define PLAN_MEMORY_MAX ((uint64_t)1 << 40)
#define PROVIDER_DEFAULT "capstan-tcp"
#define METRICS_NODE_DEFAULT "127.0.0.1"

int cluster_number(const struct cluster_source *source, const char *path,
                   const char *text, uint64_t min, uint64_t max,
                   uint64_t *value_out)
{
    char *end;
    uint64_t value;

    errno = 0;
    value = strtoull(text, &end, 10);
    if (*text < '0' || *text > '9' || *end != '\0')
        return cluster_refuse(source, path, "'%.64s' is not a number", text);
    if (errno != 0 || value < min || value > max)
        return cluster_refuse(source, path,
                              "%.64s is out of range (%llu to %llu)", text,
                              (unsigned long long)min, (unsigned long long)max);
    *value_out = value;
    return 0;
}

int cluster_truth(const struct cluster_source *source, const char *path,
                  const char *text, bool *value_out)
{
    if (strcmp(text, "true") != 0 && strcmp(text, "false") != 0)
        return cluster_refuse(source, path, "'%.64s' is neither true nor false",
                              text);
    *value_out = *text == 't';
    return 0;
}

/* Move a string that must not be empty. */
static int take(const struct cluster_source *source, const char *path,
                char **text, char **text_out)
{
    if (**text == '\0')
        return cluster_refuse(source, path, "is empty");
    *text_out = *text;
    *text = NULL;
    return 0;
}

static int check_id(const struct cluster_source *source, const char *text,
                    uint64_t *id_out)
{
    static const char digits[] = "0123456789abcdefABCDEF";
    size_t len = strlen(text);

    if (len == 0 || len > 16 || strspn(text, digits) != len)
        return cluster_refuse(source, "cluster",
                              "'%.64s' is not 1 to 16 hexadecimal digits",
                              text);
    *id_out = strtoull(text, NULL, 16);
    if (*id_out == 0)
        return cluster_refuse(source, "cluster", "must not be 0");
    return 0;
}

static int check_provider(const struct cluster_source *source,
                          struct raw_cluster *raw, struct cluster *cluster)
{
    if (raw->provider != NULL)
        return take(source, "provider", &raw->provider, &cluster->provider);
    cluster->provider = mem_strdup(PROVIDER_DEFAULT);
    return cluster->provider != NULL ? 0 : -ENOMEM;
}

/* Where an entry stands in the file. */
struct place {
    unsigned server;
    const char *list; /* "targets" or "copies" */
    unsigned index;
};

/* Write the path of an entry's field. @return path. */
static const char *target_path(char *path, const struct place *place,
                               const char *field)
{
    snprintf(path, CLUSTER_PATH_MAX, "servers[%u].%s[%u]%s%s", place->server,
             place->list, place->index, *field != '\0' ? "." : "", field);
    return path;
}

static int check_device(const struct cluster_source *source,
                        const struct place *place, struct raw_target *raw,
                        struct cluster_target *target)
{
    char path[CLUSTER_PATH_MAX];

    if (raw->device == NULL)
        return 0;
    target_path(path, place, "device");
    if (*raw->device != '/')
        return cluster_refuse(source, path, "'%.64s' does not begin with /",
                              raw->device);
    return take(source, path, &raw->device, &target->device);
}

/* Of a copy. */
static int check_number(const struct cluster_source *source,
                        const struct place *place, const char *field,
                        const char *text, uint8_t *number_out)
{
    char path[CLUSTER_PATH_MAX];
    uint64_t number = COPY_NONE;
    int rc = 0;

    target_path(path, place, field);
    if (text != NULL)
        rc = cluster_number(source, path, text, 0, COPIES_MAX - 1, &number);
    *number_out = (uint8_t)number;
    return rc;
}

static int check_target(const struct cluster_source *source,
                        const struct place *place, struct raw_target *raw,
                        struct cluster_target *target)
{
    char path[CLUSTER_PATH_MAX];
    uint64_t id;
    int rc = cluster_number(source, target_path(path, place, "id"), raw->id, 1,
                            TARGETS_MAX, &id);

    if (rc != 0)
        return rc;
    target->id = (uint16_t)id;
    rc = check_number(source, place, "copy", raw->copy, &target->copy);
    if (rc == 0)
        rc = check_number(source, place, "replaces", raw->replaces,
                          &target->replaces);
    if (rc == 0 && raw->discards != NULL)
        rc = cluster_truth(source, target_path(path, place, "discards"),
                           raw->discards, &target->discards);
    if (rc == 0 && raw->fill_mib_s != NULL) {
        target_path(path, place, "fill_mib_s");
        rc = cluster_number(source, path, raw->fill_mib_s, 0, UINT32_MAX, &id);
        target->fill_mib_s = (uint32_t)id;
    }
    if (rc == 0)
        rc = take(source, target_path(path, place, "service"), &raw->service,
                  &target->service);
    if (rc == 0)
        rc = take(source, target_path(path, place, "directory"),
                  &raw->directory, &target->directory);
    if (rc == 0)
        rc = check_device(source, place, raw, target);
    target->is_buffered = true;
    if (rc == 0 && raw->buffered != NULL)
        rc = cluster_truth(source, target_path(path, place, "buffered"),
                           raw->buffered, &target->is_buffered);
    target->caches_all = raw->buffered != NULL && target->is_buffered;
    if (rc != 0 || raw->plan_memory == NULL)
        return rc;
    target_path(path, place, "plan_memory"); /* without effect */
    return cluster_number(source, path, raw->plan_memory, 0, PLAN_MEMORY_MAX,
                          &id);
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

/* The members move out of the raw form one by one. */
static int check_etcd(const struct cluster_source *source,
                      struct raw_cluster *raw, struct cluster *cluster)
{
    char path[CLUSTER_PATH_MAX];
    int rc = 0;

    if (raw->etcd_count == 0)
        return 0;
    cluster->etcd = mem_calloc(raw->etcd_count, sizeof(*cluster->etcd));
    if (cluster->etcd == NULL)
        return -ENOMEM;
    cluster->etcd_count = raw->etcd_count;
    for (unsigned i = 0; rc == 0 && i < raw->etcd_count; i++) {
        snprintf(path, sizeof(path), "etcd[%u]", i);
        if (!is_place(raw->etcd[i] +
                      (strncmp(raw->etcd[i], "https://", 8) == 0 ? 8 : 0)))
            return cluster_refuse(source, path,
                                  "'%.64s' is not HOST:PORT or [IPv6]:PORT, "
                                  "alone or behind https://",
                                  raw->etcd[i]);
        for (unsigned j = 0; j < i; j++)
            if (strcmp(cluster->etcd[j], raw->etcd[i]) == 0)
                return cluster_refuse(source, path, "is named twice");
        rc = take(source, path, &raw->etcd[i], &cluster->etcd[i]);
    }
    return rc;
}

/* "PORT", "HOST:PORT" or "[IPv6]:PORT". */
static int check_metrics(const struct cluster_source *source, unsigned index,
                         const char *text, struct cluster_server *server)
{
    const char *colon = strrchr(text, ':');
    const char *port = colon != NULL ? colon + 1 : text;
    size_t len = colon != NULL ? (size_t)(colon - text) : 0;
    char path[CLUSTER_PATH_MAX];
    uint64_t number;
    int rc;

    snprintf(path, sizeof(path), "servers[%u].metrics", index);
    rc = cluster_number(source, path, port, 1, UINT16_MAX, &number);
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
    server->metrics_port = mem_strdup(port);
    server->metrics_node = mem_strdup(len > 0 ? text : METRICS_NODE_DEFAULT);
    if (server->metrics_port == NULL || server->metrics_node == NULL)
        return -ENOMEM;
    if (len > 0)
        server->metrics_node[len] = '\0';
    return 0;
}

static int check_list(const struct cluster_source *source, struct place *place,
                      struct raw_target *raw, unsigned count,
                      const struct cluster_server *server,
                      struct cluster_target **targets_out, unsigned *count_out)
{
    struct cluster_target *targets;
    int rc = 0;

    if (count == 0)
        return 0;
    targets = mem_calloc(count, sizeof(*targets));
    if (targets == NULL)
        return -ENOMEM;
    *targets_out = targets;
    *count_out = count;
    for (unsigned i = 0; rc == 0 && i < count; i++) {
        place->index = i;
        targets[i].server = server;
        rc = check_target(source, place, &raw[i], &targets[i]);
    }
    return rc;
}

static int check_server(const struct cluster_source *source, unsigned index,
                        struct raw_server *raw, struct cluster_server *server)
{
    char path[CLUSTER_PATH_MAX];
    struct place place;
    int rc;

    snprintf(path, sizeof(path), "servers[%u].name", index);
    rc = take(source, path, &raw->name, &server->name);
    if (rc != 0)
        return rc;
    snprintf(path, sizeof(path), "servers[%u].node", index);
    rc = take(source, path, &raw->node, &server->node);
    snprintf(path, sizeof(path), "servers[%u].rdma", index);
    if (rc == 0 && raw->rdma != NULL)
        rc = take(source, path, &raw->rdma, &server->rdma);
    if (rc == 0 && raw->metrics != NULL)
        rc = check_metrics(source, index, raw->metrics, server);
    if (rc != 0)
        return rc;
    place = (struct place){index, "targets", 0};
    rc = check_list(source, &place, raw->targets, raw->targets_count, server,
                    &server->targets, &server->targets_count);
    place = (struct place){index, "copies", 0};
    if (rc == 0)
        rc = check_list(source, &place, raw->copies, raw->copies_count, server,
                        &server->copies, &server->copies_count);
    return rc == 0 ? cluster_check_disks(source, index, raw, server) : rc;
}

static int check_servers(const struct cluster_source *source,
                         struct raw_cluster *raw, struct cluster *cluster)
{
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

typedef int compare_fn(const void *, const void *);

#define TARGET(p) (*(const struct cluster_target *const *)(p))

static int by_id(const void *a, const void *b)
{
    return (int)TARGET(a)->id - (int)TARGET(b)->id;
}

static int by_service(const void *a, const void *b)
{
    int order = strcmp(TARGET(a)->server->node, TARGET(b)->server->node);

    return order != 0 ? order : strcmp(TARGET(a)->service, TARGET(b)->service);
}

static int by_directory(const void *a, const void *b)
{
    int order = strcmp(TARGET(a)->server->node, TARGET(b)->server->node);

    return order != 0 ? order
                      : strcmp(TARGET(a)->directory, TARGET(b)->directory);
}

/* Those without a device are alike, and not compared. */
static int by_device(const void *a, const void *b)
{
    const char *x = TARGET(a)->device, *y = TARGET(b)->device;
    int order = strcmp(TARGET(a)->server->node, TARGET(b)->server->node);

    if (order != 0)
        return order;
    if (x != NULL && y != NULL)
        return strcmp(x, y);
    if (x != y)
        return x != NULL ? 1 : -1;
    return (TARGET(a) > TARGET(b)) - (TARGET(a) < TARGET(b));
}

static struct place place_of(const struct cluster *cluster,
                             const struct cluster_target *target)
{
    const struct cluster_server *server = target->server;
    bool is_copy = server->copies != NULL && target >= server->copies &&
                   target < server->copies + server->copies_count;
    const struct cluster_target *first =
        is_copy ? server->copies : server->targets;

    return (struct place){(unsigned)(server - cluster->servers),
                          is_copy ? "copies" : "targets",
                          (unsigned)(target - first)};
}

/* In the order of the fields, for lists lie in memory as it happens. */
static bool is_later(const struct place *a, const struct place *b)
{
    if (a->server != b->server)
        return a->server > b->server;
    if (strcmp(a->list, b->list) != 0)
        return strcmp(a->list, "copies") == 0;
    return a->index > b->index;
}

static int refuse_twin(const struct cluster_source *source,
                       const struct cluster *cluster, const char *field,
                       const struct cluster_target *a,
                       const struct cluster_target *b)
{
    const struct place one = place_of(cluster, a), two = place_of(cluster, b);
    const bool is_first = is_later(&two, &one);
    char path[CLUSTER_PATH_MAX], other[CLUSTER_PATH_MAX];

    target_path(path, is_first ? &two : &one, field);
    target_path(other, is_first ? &one : &two, "");
    return cluster_refuse(source, path, "is that of %s too", other);
}

static int check_unique(const struct cluster_source *source,
                        const struct cluster *cluster,
                        const struct cluster_target **targets, unsigned n,
                        const char *field, compare_fn *compare)
{
    qsort(targets, n, sizeof(*targets), compare);
    for (unsigned i = 1; i < n; i++)
        if (compare(&targets[i - 1], &targets[i]) == 0)
            return refuse_twin(source, cluster, field, targets[i - 1],
                               targets[i]);
    return 0;
}

static int name_order(const void *a, const void *b)
{
    const struct cluster_server *const *x = a, *const *y = b;

    return strcmp((*x)->name, (*y)->name);
}

static int check_names(const struct cluster_source *source,
                       const struct cluster *cluster)
{
    const struct cluster_server **servers;
    char path[CLUSTER_PATH_MAX];
    int rc = 0;

    servers = mem_calloc(cluster->servers_count, sizeof(*servers));
    if (servers == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < cluster->servers_count; i++)
        servers[i] = &cluster->servers[i];
    qsort(servers, cluster->servers_count, sizeof(*servers), name_order);
    for (unsigned i = 1; rc == 0 && i < cluster->servers_count; i++) {
        const struct cluster_server *a = servers[i - 1], *b = servers[i];

        if (strcmp(a->name, b->name) != 0)
            continue;
        snprintf(path, sizeof(path), "servers[%zu].name",
                 (size_t)((a > b ? a : b) - cluster->servers));
        rc = cluster_refuse(source, path, "is that of servers[%zu] too",
                            (size_t)((a > b ? b : a) - cluster->servers));
    }
    free(servers);
    return rc;
}

/* No two share a port, a directory or a device, copies included. */
static int check_places(const struct cluster_source *source,
                        const struct cluster *cluster)
{
    const struct cluster_target **places;
    unsigned n = cluster->ntargets;
    int rc;

    for (unsigned i = 0; i < cluster->servers_count; i++)
        n += cluster->servers[i].copies_count;
    places = mem_calloc(n, sizeof(*places));
    if (places == NULL)
        return -ENOMEM;
    n = 0;
    for (unsigned i = 0; i < cluster->servers_count; i++)
        for (unsigned j = 0; j < cluster_entries(&cluster->servers[i]); j++)
            places[n++] = cluster_entry(&cluster->servers[i], j);
    rc = check_unique(source, cluster, places, n, "service", by_service);
    if (rc == 0)
        rc =
            check_unique(source, cluster, places, n, "directory", by_directory);
    if (rc == 0)
        rc = check_unique(source, cluster, places, n, "device", by_device);
    free(places);
    return rc;
}

/* List all targets, show that they are distinct, leave them ordered by id. */
static int check_targets(const struct cluster_source *source,
                         struct cluster *cluster)
{
    unsigned n = 0;
    int rc;

    cluster->targets = mem_calloc(cluster->ntargets, sizeof(*cluster->targets));
    cluster->target_ids =
        mem_calloc(cluster->ntargets, sizeof(*cluster->target_ids));
    if (cluster->targets == NULL || cluster->target_ids == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < cluster->servers_count; i++)
        for (unsigned j = 0; j < cluster->servers[i].targets_count; j++)
            cluster->targets[n++] = &cluster->servers[i].targets[j];
    rc = check_places(source, cluster);
    if (rc == 0)
        rc = check_unique(source, cluster, cluster->targets, n, "id", by_id);
    for (unsigned i = 0; i < n; i++)
        cluster->target_ids[i] = cluster->targets[i]->id;
    members_set(&cluster->members, cluster->id, cluster->target_ids, n);
    if (rc == 0)
        rc = cluster_check_copies(source, cluster);
    return rc;
}

/* A default that is 0 or not given is ours to choose. */
static int setting(const struct cluster_source *source, const char *path,
                   const char *text, uint64_t max, uint64_t otherwise,
                   uint64_t *value_out)
{
    int rc;

    *value_out = 0;
    rc = text != NULL ? cluster_number(source, path, text, 0, max, value_out)
                      : 0;
    if (*value_out == 0)
        *value_out = otherwise;
    return rc;
}

static int check_defaults(const struct cluster_source *source,
                          const struct raw_defaults *raw,
                          struct cluster *cluster)
{
    uint64_t stripe_size, width, replicas, fill_mib_s;
    int rc;

    rc = setting(source, "defaults.stripe_size", raw->stripe_size,
                 STRIPE_SIZE_MAX, STRIPE_SIZE_DEFAULT, &stripe_size);
    if (rc == 0 && stripe_size % STRIPE_SIZE_MIN != 0)
        rc = cluster_refuse(source, "defaults.stripe_size",
                            "%llu is not a multiple of %u",
                            (unsigned long long)stripe_size, STRIPE_SIZE_MIN);
    if (rc == 0)
        rc = setting(source, "defaults.width", raw->width, LAYOUT_WIDTH_MAX,
                     LAYOUT_WIDTH_MAX, &width);
    if (rc == 0)
        rc = setting(source, "defaults.replicas", raw->replicas, UINT16_MAX, 1,
                     &replicas);
    if (rc == 0)
        rc = setting(source, "defaults.fill_mib_s", raw->fill_mib_s, UINT32_MAX,
                     0, &fill_mib_s);
    if (rc != 0)
        return rc;
    if (replicas != 1)
        return cluster_refuse(source, "defaults.replicas",
                              "%u copies are unsupported; only 1 is. To replicate "
                              "data, give targets `copies`",
                              (unsigned)replicas);
    cluster->stripe_size = (uint32_t)stripe_size;
    /* More than there are means all of them, as in capstan_layout. */
    cluster->width =
        (uint16_t)(width < cluster->ntargets ? width : cluster->ntargets);
    cluster->fill_mib_s = (uint32_t)fill_mib_s;
    return 0;
}

/* Servers call each other over RDMA, and a client takes one network for all. */
static int check_rdma(const struct cluster_source *source,
                      struct raw_cluster *raw, struct cluster *cluster)
{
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
    if (raw->rdma_provider != NULL)
        return take(source, "rdma_provider", &raw->rdma_provider,
                    &cluster->rdma_provider);
    cluster->rdma_provider = mem_strdup(RDMA_PROVIDER);
    return cluster->rdma_provider != NULL ? 0 : -ENOMEM;
}

int cluster_check(const struct cluster_source *source, struct raw_cluster *raw,
                  struct cluster *cluster)
{
    int rc;

    rc = check_id(source, raw->cluster, &cluster->id);
    if (rc == 0 && raw->version != NULL)
        rc = cluster_number(source, "version", raw->version, 0, UINT64_MAX - 1,
                            &cluster->version);
    if (rc == 0)
        rc = check_provider(source, raw, cluster);
    if (rc == 0)
        rc = cluster_check_auth(source, raw, &cluster->auth);
    if (rc == 0)
        rc = check_etcd(source, raw, cluster);
    if (rc == 0)
        rc = check_servers(source, raw, cluster);
    if (rc == 0)
        rc = check_rdma(source, raw, cluster);
    if (rc == 0)
        rc = check_names(source, cluster);
    if (rc == 0)
        rc = check_targets(source, cluster);
    if (rc == 0)
        rc = cluster_check_generations(source, raw, cluster);
    if (rc == 0)
        rc = check_defaults(source, &raw->defaults, cluster);
    if (rc == 0)
        rc = cluster_check_slices(source, raw, cluster);
    return rc;
}
