/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/deploy/raise.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <capstan/cluster.h>

#include "base/mem.h"
#include "admin/placement/balance.h"
#include "admin/deploy/cluster_file.h"
#include "console/tool.h"

static int keep(const char *root, const struct capstan_session *session)
{
    uint64_t version;
    const char *text = capstan_session_map(session, &version);

    return version > 0 ? deploy_map_keep(root, version, text) : 0;
}

/* True if the session's map names other members of etcd than those asked. */
static bool is_elsewhere(const struct shared_map *map)
{
    const char *place;

    for (unsigned i = 0; i < map->nplaces; i++) {
        place = capstan_session_etcd(map->session, i);
        if (place == NULL || strcmp(place, map->places[i]) != 0)
            return true;
    }
    return false;
}

/* Read the map in etcd, and compare its members of etcd with the file's.
 * @param is_elsewhere_out  NULL: write the map into the cluster file
 * instead. */
static int look(const char *root, bool *is_elsewhere_out)
{
    const struct tool_place place = {.root = root};
    struct shared_map map = {0};
    struct capstan_session *session;
    int rc;

    if (tool_session_open(&place, &session) != TOOL_OK)
        return -1;
    rc = shared_map_open(&map, session);
    map.is_quiet = map.trusts_file = true;
    if (rc == 0)
        rc = shared_map_read(&map);
    if (rc == 0 && is_elsewhere_out != NULL)
        *is_elsewhere_out = is_elsewhere(&map);
    else if (rc == 0)
        rc = keep(root, session);
    shared_map_close(&map);
    capstan_session_close(&session);
    return rc;
}

int copies_pull_map(const char *root)
{
    return look(root, NULL);
}

void copies_keep_file(struct capstan_session *session, const char *file)
{
    uint64_t version;
    const char *text = capstan_session_map(session, &version);
    char root[PATH_MAX];

    if (version == 0 || !deploy_root_of_file(file, root))
        return;
    /* An `up` that is at work looks at the map itself. */
    if (access(root, W_OK) == 0 && !deploy_is_locked(root))
        deploy_map_keep(root, version, text);
}

bool copies_etcd_has_moved(const char *root)
{
    bool has_moved = false;

    return look(root, &has_moved) == 0 && has_moved;
}

int copies_add_server(const char *root, const struct cluster_edit *server)
{
    const struct tool_place place = {.root = root};
    struct capstan_session *session;
    struct shared_map map;
    int rc;

    if (tool_session_open(&place, &session) != TOOL_OK)
        return -1;
    rc = shared_map_open(&map, session);
    if (rc == 0)
        rc = balance_add(&map, server) == TOOL_OK ? 0 : -1;
    if (keep(root, session) != 0)
        rc = -1;
    shared_map_close(&map);
    capstan_session_close(&session);
    return rc;
}

/* Add one copy to each target that has too few, so that a target's new copies
 * come one after the other. */
static int add_one_each(struct shared_map *map, unsigned copies,
                        unsigned *added_out)
{
    struct capstan_session *session = map->session;
    size_t n = capstan_target_count(session);
    struct moves moves = {.map = map,
                          .list = mem_calloc(n, sizeof(struct move))};
    struct capstan_target target;
    int rc = TOOL_OK;

    if (moves.list == NULL)
        return -1;
    for (size_t i = 0; i < n; i++) {
        capstan_target_info(session, i, &target);
        if (cluster_lasting_copies(cluster_target(map->cluster, target.id)) <
            copies)
            moves.list[moves.count++] =
                (struct move){.target = target.id, .from = CAPSTAN_COPY_NONE};
    }
    if (moves.count > 0)
        rc = moves_run(&moves);
    *added_out = moves.count;
    free(moves.list);
    return rc == TOOL_OK && !tool_interrupted() ? 0 : -1;
}

int copies_raise(const char *root, unsigned copies)
{
    const struct tool_place place = {.root = root};
    struct capstan_session *session;
    struct shared_map map = {0};
    unsigned added = 1;
    int rc = -1;

    if (tool_session_open(&place, &session) != TOOL_OK)
        return -1;
    if (shared_map_open(&map, session) == 0)
        rc = shared_map_read(&map);
    while (rc == 0 && added > 0)
        rc = add_one_each(&map, copies, &added);
    keep(root, session);
    shared_map_close(&map);
    capstan_session_close(&session);
    return rc;
}
