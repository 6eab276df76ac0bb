/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: ask for the key's version; if it is another one than before,
 * for its value; read it as a cluster file and compare.
 */
#include "server/process/map.h"

#include "base/err.h"
#include "base/log.h"
#include "server/process/members_probe.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

int map_open(struct map *map, const struct registry_config *config,
             const char *file, const struct auth_secret *secret)
{
    *map = (struct map){.config = *config, .file = file, .secret = secret};
    return config->places_count > 0
               ? registry_open(&registry_etcd, config, &map->registry)
               : 0;
}

void map_close(struct map *map)
{
    if (map->registry != NULL)
        registry_close(map->registry);
    map->registry = NULL;
}

static int ask(struct map *map, struct registry_op *op, char **value_out)
{
    int rc = registry_do(map->registry, op, value_out);

    if (rc != 0 && rc != -ESTALE && !map->is_silent)
        log_warn("the cluster map may be out of date: %s",
                 op->text[0] != '\0' ? op->text : err_text(rc));
    map->is_silent = rc != 0 && rc != -ESTALE;
    map->is_known |= !map->is_silent;
    return rc;
}

/* Ours is newer than what is there. Of several servers one is the first. */
static int put(struct map *map, const struct cluster *cluster)
{
    struct registry_op op = {.verb = REGISTRY_PUT,
                             .key = REGISTRY_MAP,
                             .value = cluster->text,
                             .len = strlen(cluster->text),
                             .version = map->seen};
    int rc = ask(map, &op, NULL);

    if (rc == 0) {
        map->seen = op.found.version;
        map->is_disputed = false;
    }
    return rc == -ESTALE ? 0 : rc; /* the next look tells */
}

/* While too few targets answer, ours counts here alone; the next look asks
 * again. */
static int put_if_confirmed(struct map *map, const struct cluster *cluster)
{
    char text[PROTO_TEXT_MAX];
    enum members_verdict verdict =
        map->is_confirmed ? MEMBERS_CONFIRMED
                          : members_probe(cluster, map->secret, text);

    map->is_confirmed = verdict == MEMBERS_CONFIRMED;
    if (verdict != MEMBERS_REFUSED)
        return map->is_confirmed ? put(map, cluster) : 0;
    if (!map->is_refusal_told)
        log_error("%s does not fit the running cluster, and is not published "
                  "(`capstan target map` prints one that fits; `capstan target "
                  "add` adds targets while all servers are stopped): %s",
                  map->file, text);
    map->is_refusal_told = true;
    return -EINVAL;
}

/* One of the two is wrong, and the stores know which. */
static int dispute(struct map *map, const struct cluster *cluster,
                   const struct cluster *in_etcd)
{
    char text[MEMBERS_DIFFER_MAX];

    members_differ("the map in etcd", &in_etcd->members, "the cluster file",
                   &cluster->members, text);
    log_warn("%s; the list that the targets have stored counts", text);
    map->is_disputed = true;
    map->is_confirmed = false;
    return put_if_confirmed(map, cluster);
}

static void warn_of_two(const struct cluster *cluster)
{
    log_warn("the cluster file differs from the cluster map in etcd, though "
             "both have version %llu: the map in etcd counts; to change it, "
             "edit what `capstan target map` prints, and raise its version",
             (unsigned long long)cluster->version);
}

static int take(struct map *map, const struct cluster *cluster,
                const char *value, struct cluster **next_out)
{
    char text[CLUSTER_TEXT_MAX];
    struct cluster *next = NULL;
    int rc = cluster_parse(value, strlen(value), map->file, &next, text);

    if (rc == 0 && !members_is_same(&next->members, &cluster->members)) {
        rc = dispute(map, cluster, next);
        cluster_destroy(&next);
        return rc;
    }
    map->is_disputed = false;
    map->is_confirmed |= rc == 0;
    if (rc == 0 && next->version < cluster->version) {
        cluster_destroy(&next);
        return put(map, cluster);
    }
    if (rc == 0 && cluster_is_outdated(cluster, next)) {
        if (next->version == cluster->version)
            warn_of_two(cluster);
        if (cluster_may_follow(cluster, next, text)) {
            *next_out = next;
            return 0;
        }
        rc = -EINVAL;
    }
    cluster_destroy(&next);
    if (rc != 0)
        log_error("the cluster map in etcd cannot be used, and stays as it is "
                  "here: %s",
                  text);
    return rc;
}

static bool answers(struct map *map, const struct cluster *cluster)
{
    struct registry_op op = {.verb = REGISTRY_LOOK, .key = REGISTRY_MAP};

    map->config.places = (const char *const *)cluster->etcd;
    map->config.places_count = cluster->etcd_count;
    if (registry_open(&registry_etcd, &map->config, &map->registry) != 0)
        return false;
    if (registry_do(map->registry, &op, NULL) != 0)
        map_close(map);
    return map->registry != NULL;
}

static void look_at_file(struct map *map, const struct cluster *cluster,
                         struct cluster **next_out)
{
    char text[CLUSTER_TEXT_MAX];
    struct cluster *next = NULL;
    struct stat file;
    uint64_t file_ns;

    if (stat(map->file, &file) != 0 || !S_ISREG(file.st_mode))
        return;
    file_ns = (uint64_t)file.st_mtim.tv_sec * NS_PER_SEC +
              (uint64_t)file.st_mtim.tv_nsec;
    if (file_ns == map->file_ns)
        return;
    if (cluster_load(map->file, &next, text) != 0 || next->etcd_count == 0 ||
        next->version <= cluster->version ||
        !cluster_may_follow(cluster, next, text)) {
        map->file_ns = file_ns;
    } else if (answers(map, next)) {
        *next_out = next;
        return;
    }
    cluster_destroy(&next);
}

int map_look(struct map *map, const struct cluster *cluster,
             struct cluster **next_out)
{
    struct registry_op op = {.verb = REGISTRY_LOOK, .key = REGISTRY_MAP};
    char *value = NULL;
    int rc;

    *next_out = NULL;
    if (map->registry == NULL) {
        look_at_file(map, cluster, next_out);
        return 0;
    }
    rc = ask(map, &op, NULL);
    if (rc == 0 && op.found.version == 0) {
        map->seen = 0;
        return cluster->version > 0 ? put_if_confirmed(map, cluster) : 0;
    }
    if (rc == 0 && op.found.version == map->seen && map->is_disputed)
        return put_if_confirmed(map, cluster);
    if (rc != 0 || op.found.version == map->seen)
        return rc;
    op = (struct registry_op){.verb = REGISTRY_GET, .key = REGISTRY_MAP};
    rc = ask(map, &op, &value);
    if (rc == 0 && value != NULL) {
        map->seen = op.found.version;
        rc = take(map, cluster, value, next_out);
    }
    free(value);
    return rc;
}
