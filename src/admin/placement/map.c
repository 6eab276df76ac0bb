/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/placement/map.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/cluster.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "console/tool.h"

#define FIRST_NS (10 * NS_PER_SEC)
#define PATIENCE_NS (60 * NS_PER_SEC) /* moves take hours: etcd may restart */
#define PAUSE_NS 200000000

static int read_password(struct shared_map *map, const char *file)
{
    char text[AUTH_TEXT_MAX];
    struct auth_secret secret;

    if (file == NULL)
        return 0;
    if (auth_secret_read(file, &secret, text) != 0)
        return tool_fail("secret",
                         "%s; etcd needs it, so run this as root on a server",
                         text);
    auth_etcd_password(&secret, map->password);
    return 0;
}

static int add_place(struct shared_map *map, const char *place)
{
    if (map->nplaces == SHARED_PLACES_MAX)
        return 0;
    map->places[map->nplaces] = mem_strdup(place);
    return map->places[map->nplaces++] != NULL ? 0 : -1;
}

static int open_registry(struct shared_map *map, uint64_t cluster,
                         const char *secret)
{
    struct registry_config config = {.clock = clock_real(), .cluster = cluster};
    int rc;

    if (map->nplaces == 0)
        return tool_fail("etcd",
                         "the cluster file names none; copies and moves need "
                         "it: `capstan server add` starts one for a cluster "
                         "of `capstan up`, else see doc/deploy.md");
    if (read_password(map, secret) != 0)
        return -1;
    config.places = (const char *const *)map->places;
    config.places_count = map->nplaces;
    config.secret = secret;
    if (map->password[0] != '\0') {
        config.user = ETCD_USER;
        config.password = map->password;
    }
    rc = registry_open(&registry_etcd, &config, &map->registry);
    if (rc != 0)
        tool_error("etcd", "%s", err_text(rc));
    return rc != 0 ? -1 : 0;
}

int shared_map_open(struct shared_map *map, struct capstan_session *session)
{
    const char *place;

    *map = (struct shared_map){.session = session};
    for (size_t i = 0; (place = capstan_session_etcd(session, i)) != NULL; i++)
        if (add_place(map, place) != 0)
            return -1;
    return open_registry(map, capstan_session_cluster_id(session),
                         capstan_session_secret(session));
}

int shared_map_open_by(struct shared_map *map, const struct cluster *cluster)
{
    *map = (struct shared_map){0};
    for (unsigned i = 0; i < cluster->etcd_paths_count; i++)
        if (add_place(map, cluster->etcd_paths[i]) != 0)
            return -1;
    return open_registry(map, cluster->id, cluster->auth.secret);
}

void shared_map_close(struct shared_map *map)
{
    if (map->registry != NULL)
        registry_close(map->registry);
    for (unsigned i = 0; i < map->nplaces; i++)
        free(map->places[i]);
    cluster_destroy(&map->cluster);
    *map = (struct shared_map){0};
}

/* True if a failure may pass. An etcd that does not seem to run is not waited for. */
static bool may_pass(const struct shared_map *map, const struct registry_op *op,
                     int rc)
{
    return rc == -ETIMEDOUT ||
           (rc == -EHOSTUNREACH && (map->has_answered || op->is_unsettled));
}

int shared_map_ask(struct shared_map *map, struct registry_op *op,
                   char **value_out)
{
    uint64_t until_ns =
        tool_now_ns() + (map->has_answered ? PATIENCE_NS : FIRST_NS);
    const struct registry_op asked = *op;
    int rc = registry_do(map->registry, op, value_out);

    while (may_pass(map, op, rc) && !map->is_quiet &&
           tool_now_ns() < until_ns && !tool_interrupted()) {
        thread_sleep(PAUSE_NS);
        *op = asked;
        rc = registry_do(map->registry, op, value_out);
    }
    map->has_answered |= rc == 0;
    if (rc != 0 && rc != -ESTALE && !map->is_quiet)
        tool_error("etcd", "%s", op->text[0] != '\0' ? op->text : err_text(rc));
    return rc;
}

struct cluster *shared_map_of_session(const struct capstan_session *session)
{
    const char *secret = capstan_session_secret(session);
    char ignored[CLUSTER_TEXT_MAX];
    struct cluster *map = NULL;
    uint64_t version;
    const char *text = capstan_session_map(session, &version);

    /* The name tells where a secret lies that the text does not place. */
    cluster_parse(text, strlen(text), secret != NULL ? secret : "", &map,
                  ignored);
    return map;
}

/* Set map->cluster to the session's map, which is authoritative. */
static int follow_session(struct shared_map *map)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *next;
    uint64_t version;
    const char *text = capstan_session_map(map->session, &version);

    if (map->cluster != NULL && strcmp(map->cluster->text, text) == 0)
        return 0;
    if (cluster_parse(text, strlen(text), "the cluster map", &next, error) != 0)
        return tool_fail("map", "%s", error);
    next->before = map->cluster;
    map->cluster = next;
    return 0;
}

static int take(struct shared_map *map, const char *value)
{
    uint64_t version, ours;
    const char *text = capstan_session_map(map->session, &ours);

    if ((map->trusts_file ? capstan_session_set_map
                          : capstan_session_take_map)(map->session, value) != 0)
        return tool_session_fail(map->session, "etcd");
    if (capstan_session_map(map->session, &version) == text || version > ours ||
        map->is_quiet)
        return 0;
    if (version == ours)
        tool_error("cluster file",
                   "differs from the map in etcd, though both have version "
                   "%" PRIu64
                   ": the map in etcd counts; `capstan target map` prints it",
                   version);
    else
        tool_error("cluster file",
                   "has version %" PRIu64
                   ", which no server has published: the map "
                   "in etcd counts; `capstan target edit` changes it",
                   ours);
    return 0;
}

/* Read the map from etcd or, if it has none, from the servers: etcd may have
 * been emptied. */
int shared_map_read(struct shared_map *map)
{
    struct registry_op op = {.verb = REGISTRY_GET, .key = REGISTRY_MAP};
    char *value = NULL;
    int rc = shared_map_ask(map, &op, &value);

    if (rc != 0)
        return -1;
    map->seen = op.found.version;
    if (value != NULL)
        rc = take(map, value);
    else if (!map->trusts_file && !map->has_servers)
        map->has_servers = capstan_session_ask_map(map->session) == 0;
    free(value);
    return rc == 0 ? follow_session(map) : rc;
}

bool shared_map_is_known(const struct shared_map *map)
{
    if (map->seen == 0 && !map->has_servers)
        tool_error("map",
                   "etcd has none, and no server tells its own: start the "
                   "servers, since the cluster file may be out of date");
    return map->seen != 0 || map->has_servers;
}

int shared_map_get(struct shared_map *map, const char *name,
                   struct cluster **cluster_out)
{
    struct registry_op op = {.verb = REGISTRY_GET, .key = REGISTRY_MAP};
    char error[CLUSTER_TEXT_MAX], *value = NULL;
    int rc = shared_map_ask(map, &op, &value);

    *cluster_out = NULL;
    if (rc != 0)
        return -1;
    map->seen = op.found.version;
    if (value != NULL)
        rc = cluster_parse(value, strlen(value), name, cluster_out, error);
    if (rc != 0)
        tool_error("etcd", "%s", error);
    free(value);
    return rc != 0 ? -1 : 0;
}

/* Store the map by compare-and-swap. @param op  may have a guard. */
static int put(struct shared_map *map, struct registry_op *op, const char *text)
{
    int rc = -1;

    op->verb = REGISTRY_PUT;
    op->key = REGISTRY_MAP;
    op->version = map->seen;
    op->value = text;
    op->len = strlen(text);
    if (op->len >= REGISTRY_VALUE_MAX)
        tool_error("map", "%zu bytes are more than etcd takes", op->len);
    else
        rc = shared_map_ask(map, op, NULL);
    if (rc == 0)
        map->seen = op->found.version;
    return rc == 0 ? 0 : rc == -ESTALE ? 1 : -1;
}

int shared_map_put(struct shared_map *map, const char *text)
{
    return put(map, &(struct registry_op){0}, text);
}

/* Guard a copy's removal, so that it fails if the copy is the primary or
 * becomes it meanwhile.
 * @return 0, 1 (it is the primary) or -1. */
static int guard_removal(struct shared_map *map,
                         const struct cluster_edit *edit, char *key,
                         struct registry_op *change)
{
    struct registry_op op = {.verb = REGISTRY_GET, .key = key};
    unsigned leader = CAPSTAN_COPY_NONE;
    char *value = NULL;

    snprintf(key, REGISTRY_KEY_MAX, "targets/%u", edit->target);
    if (shared_map_ask(map, &op, &value) != 0)
        return -1;
    if (value != NULL)
        sscanf(value, "term %*u leader %u", &leader);
    free(value);
    change->guard = key;
    change->guard_version = op.found.version;
    return leader == edit->copy;
}

int shared_map_change(struct shared_map *map, const struct cluster_edit *edits,
                      size_t count)
{
    struct registry_op op = {0};
    char *text, key[REGISTRY_KEY_MAX], error[CLUSTER_TEXT_MAX];
    int rc = edits[0].kind == CLUSTER_EDIT_COPY && edits[0].is_removal
                 ? guard_removal(map, &edits[0], key, &op)
                 : 0;

    if (rc != 0)
        return rc;
    if (!shared_map_is_known(map))
        return -1;
    if (cluster_edit(map->cluster, edits, (unsigned)count, &text, error) != 0)
        return tool_fail("map", "%s", error);
    rc = put(map, &op, text);
    if (rc == 0 && capstan_session_set_map(map->session, text) != 0) {
        tool_session_error(map->session, "target");
        rc = -1;
    }
    free(text);
    return rc == 0 ? follow_session(map) : rc;
}

int shared_map_mark(struct shared_map *map, const char *name, bool is_leaving)
{
    const struct cluster_edit edit = {.kind = CLUSTER_EDIT_LEAVING,
                                      .server = name,
                                      .is_removal = !is_leaving};
    int rc = 1;

    while (rc > 0 && (rc = shared_map_read(map)) == 0) {
        const struct cluster_server *server =
            cluster_server(map->cluster, name);

        if (server != NULL && server->is_leaving != is_leaving)
            rc = shared_map_change(map, &edit, 1);
    }
    return rc;
}
