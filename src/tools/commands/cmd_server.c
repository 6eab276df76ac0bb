/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan server add | remove, while programs run (admin/placement/balance.h).
 *
 * In a cluster of `capstan up` that command starts etcd and new servers, and
 * forgets hosts (admin/deploy/up_grow.c). In others the administrator starts a new
 * server; a removed one ends by itself.
 */

#include "admin/placement/balance.h"
#include "admin/placement/survey.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/raise.h"
#include "admin/deploy/up.h"
#include "admin/ec/drain.h"
#include "console/options.h"
#include "tools/commands/commands.h"

struct request {
    struct tool_place place;
    struct cluster_edit server;
    struct up_options
        options; /* with a root: `capstan up` has made the cluster */
    char file[PATH_MAX], root[PATH_MAX];
    uint64_t rate;
    bool is_removal;
};

/* List the servers that a name stands for: one, or those of a host of `up`.
 * @return false (printed): it names neither a server nor a host. */
static bool find_leaving(const struct request *request,
                         const struct cluster *cluster, const char **leaves)
{
    const struct cluster_server *server =
        cluster_server(cluster, request->server.server);
    unsigned host = HOSTS_NONE, n = 0;
    char name[DEPLOY_NAME_MAX];
    struct hosts hosts = {0};

    if (server != NULL)
        leaves[n++] = server->name;
    else if (request->options.root != NULL &&
             hosts_read(request->root, &hosts) == 0)
        host = hosts_find(&hosts, request->server.server);
    for (unsigned i = 0; host != HOSTS_NONE && i < hosts.each; i++) {
        snprintf(name, sizeof(name), "s%u", hosts_first(&hosts, host) + i);
        server = cluster_server(cluster, name);
        if (server != NULL)
            leaves[n++] = server->name;
    }
    hosts_destroy(&hosts);
    if (n == 0 && host == HOSTS_NONE)
        tool_error(request->server.server, "the cluster has no such server");
    return n > 0 || host != HOSTS_NONE;
}

static int remove_servers(const struct request *request, struct shared_map *map)
{
    const char *leaves[DEPLOY_HERE_MAX + 1] = {NULL};
    struct balance balance = {.map = map,
                              .leaves = leaves,
                              .may_leave = ec_check_leaving,
                              .drain = ec_drain,
                              .at_once = BALANCE_AT_ONCE,
                              .mib_s = (uint32_t)(request->rate >> 20)};
    int rc = TOOL_OK;

    if (!find_leaving(request, map->cluster, leaves))
        return TOOL_FAILED;
    if (leaves[0] != NULL)
        rc = balance_remove(&balance);
    plan_fini(&balance.plan);
    for (unsigned i = 0; rc == TOOL_OK && leaves[i] != NULL; i++)
        printf("server %s is removed, and ends by itself\n", leaves[i]);
    return rc;
}

static int remove_disk(const struct cluster_edit *disk, struct shared_map *map)
{
    const struct cluster_edit edit = {.kind = CLUSTER_EDIT_DISK,
                                      .is_removal = true,
                                      .server = disk->server,
                                      .directory = disk->directory};
    int rc = 1;

    while (rc > 0)
        rc = shared_map_read(map) == 0 ? shared_map_change(map, &edit, 1) : -1;
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}

/* True if the server reports that it cannot write to its newest disk. Only the
 * server can tell; a silent one is assumed to accept it. */
static bool refuses_last_disk(struct shared_map *map, const char *name)
{
    const struct cluster_server *server = cluster_server(map->cluster, name);
    unsigned last = server->disks_count - 1;
    struct plan_server said = survey_one(map, server);

    return last < 64 && said.has_answered && !(said.disks >> last & 1);
}

static int add_server(const struct request *request, struct shared_map *map)
{
    const struct cluster_edit *server = &request->server;
    const struct cluster_server *old =
        cluster_server(map->cluster, server->server);
    bool is_new = old == NULL;

    if (is_new && request->options.root != NULL)
        return tool_fail_command(server->server,
                                 "the cluster has no such server; a new host "
                                 "is added without --directory");
    if (balance_add(map, server) != TOOL_OK)
        return TOOL_FAILED;
    if (!is_new &&
        cluster_server(map->cluster, server->server)->disks_count >
            old->disks_count &&
        refuses_last_disk(map, server->server)) {
        tool_error(server->server,
                   "cannot write to %s: make it, for the server's user",
                   server->directory);
        remove_disk(server, map);
        return TOOL_FAILED;
    }
    if (is_new)
        printf("server %s is in the map: give it a cluster file by `capstan "
               "join` there, and start it\n",
               server->server);
    printf("`capstan balance` moves targets to %s on %s\n", server->directory,
           server->server);
    return TOOL_OK;
}

static int edit_map(const struct request *request)
{
    struct capstan_session *session;
    struct shared_map map;
    int rc = tool_session_open(&request->place, &session);

    if (rc != TOOL_OK)
        return rc;
    rc = shared_map_open(&map, session) != 0 || shared_map_read(&map) != 0
             ? TOOL_FAILED
         : !request->is_removal ? add_server(request, &map)
         : request->server.directory != NULL
             ? remove_disk(&request->server, &map)
             : remove_servers(request, &map);
    copies_keep_file(session, request->file);
    shared_map_close(&map);
    capstan_session_close(&session);
    return rc;
}

static int run_with_up(struct request *request)
{
    static struct deploy_shape shape;
    struct up_options *options = &request->options;
    int rc =
        deploy_shape_read(request->root, &shape) == 0 ? TOOL_OK : TOOL_FAILED;

    options->needs_etcd = true;
    if (!request->is_removal && request->server.directory == NULL) {
        options->added = request->server.server;
        return up_command(options);
    }
    if (rc == TOOL_OK && shape.etcd_count == 0)
        rc = up_command(options);
    if (rc == TOOL_OK)
        rc = edit_map(request);
    options->has_shrunk = true;
    return rc == TOOL_OK && request->is_removal ? up_command(options) : rc;
}

static int check(const struct request *request, const char *verb)
{
    const struct cluster_edit *server = &request->server;
    bool has_address = server->node != NULL || server->rdma != NULL;

    if (!request->is_removal && strcmp(verb, "add") != 0)
        return tool_fail_usage(verb, "neither add nor remove");
    if (request->is_removal && has_address)
        return tool_fail_usage(verb, "takes a server by its name alone");
    if (request->options.root != NULL && has_address)
        return tool_fail_usage(verb,
                               "`capstan up` finds the addresses of its hosts");
    if (server->directory != NULL
            ? server->directory[0] != '/'
            : !request->is_removal && request->options.root == NULL)
        return tool_fail_usage("--directory",
                               "must say where copies are to lie, from /");
    return TOOL_OK;
}

int cmd_server(const struct tool_command *command, int argc, char **argv)
{
    struct request request = {.options = {.wait_sec = 30}};
    const struct option_row rows[] = {
        OPT_TEXT(0, "directory", "DIR", &request.server.directory,
                 "add: data directory of the new server or disk. remove: only "
                 "stop placing copies on this disk"),
        OPT_TEXT(0, "node", "ADDRESS", &request.server.node,
                 "add: the server's address (its name)"),
        OPT_TEXT(0, "rdma", "ADDRESS", &request.server.rdma,
                 "add: address of its RDMA card, if the cluster uses RDMA"),
        OPT_SIZE(0, "rate", "SIZE", &request.rate, 1u << 20, UINT64_C(1) << 50,
                 "remove: bandwidth of all moves, in bytes/s (no limit)"),
        OPT_SIZE(0, "wait", "SECONDS", &request.options.wait_sec, 1, 3600,
                 "timeout for the start, in a cluster of `capstan up` (30)"),
        TOOL_PLACE_OPTIONS(&request.place),
        OPTIONS_END};
    int first, rc = options_parse_any(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc;
    request.is_removal = strcmp(argv[first], "remove") == 0;
    request.server.server = argv[first + 1];
    tool_cluster_file(&request.place, request.file);
    if (deploy_root_of_file(request.file, request.root))
        request.options.root = request.root;
    rc = check(&request, argv[first]);
    if (rc != TOOL_OK)
        return rc;
    tool_catch_interrupts();
    rc = request.options.root != NULL ? run_with_up(&request)
                                      : edit_map(&request);
    tool_end_if_interrupted();
    return rc;
}
