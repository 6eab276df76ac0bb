/* SPDX-License-Identifier: BSD-3-Clause */
#include "tools/copies/map.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <capstan/cluster.h>

#include "base/err.h"
#include "base/mem.h"
#include "tools/tool.h"

#define FIRST_NS (10 * NS_PER_SEC)
#define PATIENCE_NS (60 * NS_PER_SEC) /* moves take hours: etcd may restart */
#define PAUSE_NS 200000000

static int read_password(struct shared_map *map)
{
    const char *file = capstan_session_secret(map->session);
    char text[AUTH_TEXT_MAX];
    struct auth_secret secret;

    if (file == NULL)
        return 0;
    if (auth_secret_read(file, &secret, text) != 0) {
        tool_error("secret", "%s; etcd lets in only who knows it", text);
        return -1;
    }
    auth_etcd_password(&secret, map->password);
    return 0;
}

int shared_map_open(struct shared_map *map, struct capstan_session *session)
{
    struct registry_config config = {
        .clock = clock_real(), .cluster = capstan_session_cluster_id(session)};
    const char *place;
    int rc;

    *map = (struct shared_map){.session = session};
    while (map->nplaces < SHARED_PLACES_MAX &&
           (place = capstan_session_etcd(session, map->nplaces)) != NULL) {
        map->places[map->nplaces] = mem_strdup(place);
        if (map->places[map->nplaces++] == NULL)
            return -1;
    }
    if (map->nplaces == 0) {
        tool_error("etcd", "the cluster file names none; copies and moves need "
                           "it: `capstan server add` starts one for a cluster "
                           "of `capstan up`, else see doc/deploy.md");
        return -1;
    }
    if (read_password(map) != 0)
        return -1;
    config.places = (const char *const *)map->places;
    config.places_count = map->nplaces;
    if (map->password[0] != '\0') {
        config.user = ETCD_USER;
        config.password = map->password;
    }
    rc = registry_open(&registry_etcd, &config, &map->registry);
    if (rc != 0)
        tool_error("etcd", "%s", err_text(rc));
    return rc != 0 ? -1 : 0;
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

int shared_map_ask(struct shared_map *map, struct registry_op *op,
                   char **value_out)
{
    uint64_t until_ns =
        tool_now_ns() + (map->has_answered ? PATIENCE_NS : FIRST_NS);
    const struct registry_op asked = *op;
    int rc = registry_do(map->registry, op, value_out);

    while ((rc == -ETIMEDOUT || (rc == -EHOSTUNREACH && map->has_answered)) &&
           !map->is_quiet && tool_now_ns() < until_ns && !tool_interrupted()) {
        nanosleep(&(struct timespec){0, PAUSE_NS}, NULL);
        *op = asked;
        rc = registry_do(map->registry, op, value_out);
    }
    map->has_answered |= rc == 0;
    if (rc != 0 && rc != -ESTALE && !map->is_quiet)
        tool_error("etcd", "%s", op->text[0] != '\0' ? op->text : err_text(rc));
    return rc;
}

/* The session's map is the one that counts. */
static int follow_session(struct shared_map *map)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *next;
    uint64_t version;
    const char *text = capstan_session_map(map->session, &version);

    if (map->cluster != NULL && strcmp(map->cluster->text, text) == 0)
        return 0;
    if (cluster_parse(text, strlen(text), "the cluster map", &next, error) != 0) {
        tool_error("map", "%s", error);
        return -1;
    }
    next->before = map->cluster;
    map->cluster = next;
    return 0;
}

static int take(struct shared_map *map, const char *value)
{
    uint64_t version, ours;
    const char *text = capstan_session_map(map->session, &ours);

    if (capstan_session_set_map(map->session, value) != 0) {
        tool_session_error(map->session, "etcd");
        return -1;
    }
    if (capstan_session_map(map->session, &version) != text &&
        version == ours && !map->is_quiet)
        tool_error("cluster file",
                   "differs from the map in etcd, though both have version "
                   "%" PRIu64 ": the map in etcd counts; `capstan target map` prints it",
                   version);
    return 0;
}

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
    free(value);
    return rc == 0 ? follow_session(map) : rc;
}

/* A copy that serves its target, or begins to meanwhile, must stay.
 * @return 0, 1 (it serves) or -1. */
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

int shared_map_change(struct shared_map *map,
                      const struct cluster_edit *edits, size_t count)
{
    struct registry_op op = {
        .verb = REGISTRY_PUT, .key = REGISTRY_MAP, .version = map->seen};
    char *text, key[REGISTRY_KEY_MAX], error[CLUSTER_TEXT_MAX];
    int rc = edits[0].kind == CLUSTER_EDIT_COPY && edits[0].is_removal
                 ? guard_removal(map, &edits[0], key, &op)
                 : 0;

    if (rc != 0)
        return rc;
    if (cluster_edit(map->cluster, edits, (unsigned)count, &text, error) != 0) {
        tool_error("map", "%s", error);
        return -1;
    }
    op.value = text;
    op.len = strlen(text);
    if (op.len >= REGISTRY_VALUE_MAX) {
        tool_error("map", "%zu bytes are more than etcd takes", op.len);
        free(text);
        return -1;
    }
    rc = shared_map_ask(map, &op, NULL);
    if (rc == 0)
        map->seen = op.found.version;
    if (rc == 0 && capstan_session_set_map(map->session, text) != 0) {
        tool_session_error(map->session, "target");
        rc = -EINVAL;
    }
    free(text);
    return rc == 0 ? follow_session(map) : rc == -ESTALE ? 1 : -1;
}
