/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/deploy/cluster_file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/err.h"
#include "admin/deploy/cards.h"
#include "admin/deploy/copies.h"
#include "admin/deploy/ports.h"
#include "console/tool.h"

#define FILE_NAME "cluster.yaml"

/*
 * Reading.
 */

bool deploy_is_cluster_file(const char *path)
{
    struct cluster_deployment record;
    char error[CLUSTER_TEXT_MAX];

    return cluster_deployment_load(path, &record, error) == 0 &&
           record.cluster != 0;
}

bool deploy_root_of_file(const char *file, char *root)
{
    char *slash;

    if (!deploy_is_cluster_file(file) || realpath(file, root) == NULL)
        return false;
    slash = strrchr(root, '/');
    *slash = '\0';
    return strcmp(slash + 1, FILE_NAME) == 0;
}

static struct cluster *try_load(const char *root, char error[CLUSTER_TEXT_MAX])
{
    struct cluster *map = NULL;
    char path[PATH_MAX];

    tool_path(path, "%s/" FILE_NAME, root);
    return cluster_load(path, &map, error) == 0 ? map : NULL;
}

struct cluster *deploy_map_load(const char *root)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *map = try_load(root, error);

    if (map == NULL)
        tool_error("map", "%s", error);
    return map;
}

/* Return N for server sN; 0 if it was put into the map by hand, so that `up`
 * does not start it. */
static unsigned number_of(const struct cluster *map,
                          const struct cluster_server *server)
{
    unsigned long n =
        server->name[0] == 's' ? strtoul(server->name + 1, NULL, 10) : 0;
    const char *slash = server->disks_count > 0 && !server->is_disk_implied
                            ? strrchr(server->disks[0], '/')
                            : NULL;
    char name[DEPLOY_NAME_MAX];

    if (n < 1 || n > DEPLOY_SERVERS_MAX)
        return 0;
    snprintf(name, sizeof(name), "s%u", (unsigned)n);
    return strcmp(name, server->name) == 0 &&
                   (n <= map->deployment.servers ||
                    (slash != NULL && strcmp(slash + 1, name) == 0))
               ? (unsigned)n
               : 0;
}

/* The index of a server's host, 0 on this machine alone; or HOSTS_NONE. */
static unsigned host_of(const struct hosts *hosts, unsigned server)
{
    if (server == 0)
        return HOSTS_NONE;
    return hosts != NULL && hosts->count > 0 ? hosts_of_server(hosts, server)
                                             : 0;
}

/* The most servers that this cluster can have: more if it has several hosts. */
static unsigned servers_max(const char *root)
{
    char path[PATH_MAX];

    tool_path(path, "%s/hosts", root);
    return access(path, F_OK) == 0 ? DEPLOY_SERVERS_MAX : DEPLOY_HERE_MAX;
}

/* Read the shape with which `up` made the cluster.
 * @return as deploy_shape_read(). */
static int read_record(const char *root, struct deploy_shape *shape)
{
    char path[PATH_MAX], error[CLUSTER_TEXT_MAX];
    struct cluster_deployment record;
    int rc;

    tool_path(path, "%s/" FILE_NAME, root);
    rc = cluster_deployment_load(path, &record, error);
    if (rc == -ENOENT)
        return 1;
    if (rc != 0)
        return tool_fail("map", "%s", error);
    if (record.cluster == 0 || record.servers < 1 ||
        record.servers > servers_max(root) || record.targets < 1 ||
        record.targets > DEPLOY_TARGETS_MAX || record.copies < 1 ||
        record.copies > DEPLOY_COPIES_MAX)
        return tool_fail(path, "not a file that `capstan up` wrote: its field "
                               "`deployment` is missing or damaged");
    *shape = (struct deploy_shape){
        .cluster_id = record.cluster,
        .servers = record.servers,
        .targets = record.targets,
        .is_round_robin = record.is_round_robin,
        .copies = record.copies,
        .stripe_size = record.stripe_size,
        .etcd_count = record.etcd_port != 0 ? ETCD_MEMBERS_MAX : 0};
    memcpy(shape->provider, record.provider, sizeof(shape->provider));
    memcpy(shape->etcd_hosts, record.etcd_hosts, sizeof(shape->etcd_hosts));
    return 0;
}

/* Update a shape with the map's current servers, copies, auth and etcd. */
static void read_changes(const struct cluster *map, struct deploy_shape *shape)
{
    unsigned entries = 0;

    memset(shape->is_removed, true, sizeof(shape->is_removed));
    for (unsigned i = 0; i < map->servers_count; i++) {
        unsigned server = number_of(map, &map->servers[i]);

        if (server != 0)
            shape->is_removed[server - 1] = false;
        shape->servers = server > shape->servers ? server : shape->servers;
    }
    for (unsigned i = 0; i < map->ntargets; i++)
        entries += cluster_lasting_copies(map->targets[i]);
    if (shape->copies == 1 && map->ntargets > 0)
        shape->copies = entries / map->ntargets;
    shape->added = shape->servers - map->deployment.servers;
    shape->all_targets = map->ntargets;
    shape->version = map->version;
    shape->auth = map->auth.kind;
    shape->has_key = map->auth.key[0] != '\0';
    shape->has_slingshot = map->rdma_provider != NULL &&
                           strcmp(map->rdma_provider, RDMA_SLINGSHOT) == 0;
    shape->etcd_count =
        map->etcd_count < ETCD_MEMBERS_MAX ? map->etcd_count : ETCD_MEMBERS_MAX;
}

int deploy_shape_read(const char *root, struct deploy_shape *shape_out)
{
    struct deploy_shape shape;
    struct cluster *map;
    int rc = read_record(root, &shape);

    if (rc != 0)
        return rc;
    map = deploy_map_load(root);
    if (map == NULL)
        return -1;
    read_changes(map, &shape);
    cluster_destroy(&map);
    *shape_out = shape;
    return 0;
}

int deploy_shape_salvage(const char *root, struct deploy_shape *shape_out)
{
    char error[CLUSTER_TEXT_MAX];
    int rc = read_record(root, shape_out);
    struct cluster *map = rc == 0 ? try_load(root, error) : NULL;

    if (map != NULL)
        read_changes(map, shape_out);
    else if (rc == 0)
        shape_out->servers = servers_max(root);
    cluster_destroy(&map);
    return rc;
}

void deploy_etcd_read(const char *root, struct deploy_etcd *etcd)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *map = try_load(root, error);

    *etcd = (struct deploy_etcd){0};
    if (map == NULL)
        return;
    etcd->port = map->deployment.etcd_port;
    memcpy(etcd->hosts, map->deployment.etcd_hosts, sizeof(etcd->hosts));
    for (; etcd->members < map->etcd_count && etcd->members < ETCD_MEMBERS_MAX;
         etcd->members++) {
        const char *cards = cluster_etcd_cards(map, etcd->members);

        snprintf(etcd->places[etcd->members], ETCD_PLACE_MAX, "%s",
                 map->etcd[etcd->members]);
        snprintf(etcd->cards[etcd->members], NIC_LIST_BYTES, "%s",
                 cards != NULL ? cards : "");
    }
    cluster_destroy(&map);
}

void cards_read(const char *root, struct deploy_shape *shape,
                struct hosts *hosts)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *map = try_load(root, error);

    for (unsigned i = 0; map != NULL && i < map->servers_count; i++) {
        const struct cluster_server *server = &map->servers[i];
        const char *card =
            rdma_is_verbs(shape->provider) ? server->node : server->rdma;
        unsigned host = host_of(hosts, number_of(map, server));

        if (server->cards != NULL && host < hosts->count)
            snprintf(hosts->list[host].cards, NIC_LIST_BYTES, "%s",
                     server->cards);
        if (card != NULL && host != HOSTS_NONE && !shape->has_slingshot)
            snprintf(hosts->count > 0 ? hosts->list[host].rdma : shape->rdma,
                     RDMA_ADDRESS_MAX, "%s", card);
    }
    cluster_destroy(&map);
}

bool hosts_have_moved(const char *root, const struct hosts *hosts)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *map = try_load(root, error);
    bool has_moved = false;

    for (unsigned i = 0; map != NULL && i < map->servers_count; i++) {
        const char *node = map->servers[i].node;
        unsigned host = host_of(hosts, number_of(map, &map->servers[i]));

        has_moved |= host != HOSTS_NONE &&
                     strcmp(hosts->list[host].address, node) != 0 &&
                     strcmp(hosts->list[host].rdma, node) != 0;
    }
    cluster_destroy(&map);
    return has_moved;
}

/*
 * Writing.
 */

static int save(const char *root, const char *text)
{
    char path[PATH_MAX];
    int rc;

    tool_path(path, "%s/" FILE_NAME, root);
    rc = cluster_save(path, text);
    if (rc != 0)
        tool_error(path, "cannot write: %s", err_text(rc));
    return rc != 0 ? -1 : 0;
}

static int finish(const char *root, struct cluster_editor *editor)
{
    char *text = NULL;
    int rc = cluster_editor_finish(editor, &text);

    if (rc != 0)
        tool_error("map", "%s", editor->text);
    else
        rc = save(root, text);
    free(text);
    return rc != 0 ? -1 : 0;
}

int deploy_map_keep(const char *root, uint64_t version, const char *text)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *map = try_load(root, error);
    bool is_current =
        map != NULL && (map->version > version || strcmp(map->text, text) == 0);

    cluster_destroy(&map);
    return is_current ? 0 : save(root, text);
}

/* Return the root's path on the servers' hosts, where symlinks may differ. */
static const char *root_there(const char *root,
                              const struct deploy_shape *shape)
{
    return shape->hosts != NULL ? shape->hosts->root : root;
}

/* Set the authentication. The secret gets an absolute path, since the file is
 * also read through a symlink from elsewhere, and copied. */
static void edit_auth(struct cluster_editor *editor, const char *root,
                      const struct deploy_shape *shape, enum auth_kind auth)
{
    char path[PATH_MAX], text[AUTH_TEXT_MAX];
    struct cluster_edit edit = {
        .kind = CLUSTER_EDIT_AUTH, .auth = auth, .secret = path};
    struct auth_secret secret;
    struct auth_signer signer;

    tool_path(path, "%s/secret", root);
    /* A secret that cannot be read is reported by the servers. */
    if (shape->has_key && auth_secret_read(path, &secret, text) == 0) {
        auth_signer_init(&signer, &secret);
        edit.key = signer.key;
    }
    tool_path(path, "%s/secret", root_there(root, shape));
    cluster_editor_apply(editor, &edit);
}

static void edit_etcd(struct cluster_editor *editor, const char *root,
                      const struct deploy_shape *shape, const unsigned *ports,
                      struct cluster_deployment record)
{
    struct cluster_edit edit = {.kind = CLUSTER_EDIT_ETCD, .is_removal = true};
    struct deploy_etcd old, etcd;

    deploy_etcd_read(root, &old);
    deploy_etcd_choose(root, shape, &old, ports, &etcd);
    cluster_editor_apply(editor, &edit);
    edit.is_removal = false;
    for (unsigned i = 0; i < etcd.members; i++) {
        edit.node = etcd.places[i];
        cluster_editor_apply(editor, &edit);
    }
    record.etcd_port = etcd.port;
    memcpy(record.etcd_hosts, etcd.hosts, sizeof(etcd.hosts));
    cluster_editor_apply(editor,
                         &(struct cluster_edit){.kind = CLUSTER_EDIT_DEPLOYMENT,
                                                .deployment = &record});
}

/* Return a host's cards, or NULL if they were found beside another address. */
static const char *cards_beside(const struct hosts_host *host,
                                const char *first)
{
    size_t len = strlen(first);

    return strncmp(host->cards, first, len) == 0 &&
                   (host->cards[len] == ',' || host->cards[len] == '\0')
               ? host->cards
               : NULL;
}

/* Set a server's addresses. With verbs as the provider, the card's address is
 * the node. */
void deploy_server_address(const struct deploy_shape *shape, unsigned server,
                           struct cluster_edit *edit)
{
    unsigned host = host_of(shape->hosts, server);
    const char *card = cards_address(shape, host);

    edit->node =
        shape->hosts != NULL ? shape->hosts->list[host].address : "127.0.0.1";
    if (shape->has_slingshot)
        edit->rdma = edit->node;
    else if (card[0] != '\0' && rdma_is_verbs(shape->provider))
        edit->node = card;
    else if (card[0] != '\0')
        edit->rdma = card;
    if (shape->hosts != NULL)
        edit->cards =
            cards_beside(&shape->hosts->list[host],
                         edit->rdma != NULL ? edit->rdma : edit->node);
}

/* Find free ports: first etcd's, then `count` more. All hosts use the same. */
static int find_ports(const char *root, unsigned count,
                      unsigned ports[PORTS_MAX])
{
    if (count <= PORTS_MAX - ETCD_PORTS)
        return ports_find(ports, count + ETCD_PORTS);
    return tool_fail(root, "more than %d targets and copies on a machine",
                     PORTS_MAX - ETCD_PORTS);
}

/* Add a server's target or copy `n` to the map, with its directory and port. */
static void add_entry(struct cluster_editor *editor, const char *root,
                      const struct deploy_shape *shape, unsigned server,
                      bool is_copy, unsigned n, unsigned port)
{
    char name[DEPLOY_NAME_MAX], service[64], directory[PATH_MAX];
    const struct cluster_edit edit = {
        .kind = is_copy ? CLUSTER_EDIT_COPY : CLUSTER_EDIT_TARGET,
        .target = (uint16_t)(is_copy ? deploy_copy_target
                                     : deploy_target_id)(shape, server, n),
        .server = name,
        .service = service,
        .directory = directory,
        .replaces = COPY_NONE};

    snprintf(name, sizeof(name), "s%u", server);
    tool_path(directory, "%s/%s/%c%u", root, name, is_copy ? 'c' : 't', n);
    if (strcmp(shape->provider, "shm") != 0)
        snprintf(service, sizeof(service), "%u", port);
    else if (is_copy)
        snprintf(service, sizeof(service), "capstan-%" PRIx64 "-%sc%u",
                 shape->cluster_id, name, n);
    else
        snprintf(service, sizeof(service), "capstan-%" PRIx64 "-%u",
                 shape->cluster_id, edit.target);
    cluster_editor_apply(editor, &edit);
}

static void add_server(struct cluster_editor *editor,
                       const struct deploy_shape *shape, unsigned server)
{
    char name[DEPLOY_NAME_MAX];
    struct cluster_edit edit = {
        .kind = CLUSTER_EDIT_SERVER,
        .server = name,
        .rdma_provider = shape->has_slingshot ? RDMA_SLINGSHOT : NULL};

    snprintf(name, sizeof(name), "s%u", server);
    deploy_server_address(shape, server, &edit);
    cluster_editor_apply(editor, &edit);
}

int deploy_shape_write(const char *root, const struct deploy_shape *shape)
{
    const unsigned each =
        shape->hosts != NULL ? shape->hosts->each : shape->servers;
    const unsigned copies = deploy_copies_each(shape),
                   entries = shape->targets + copies;
    struct cluster_deployment record = {.cluster = shape->cluster_id,
                                        .servers = shape->servers,
                                        .targets = shape->targets,
                                        .copies = shape->copies,
                                        .is_round_robin = shape->is_round_robin,
                                        .stripe_size = shape->stripe_size};
    const char *there = root_there(root, shape);
    struct cluster_editor editor;
    unsigned ports[PORTS_MAX];

    if (find_ports(root, each * entries, ports) != 0)
        return -1;
    memcpy(record.provider, shape->provider, sizeof(record.provider));
    cluster_editor_init(&editor, NULL);
    edit_etcd(&editor, root, shape, ports, record);
    edit_auth(&editor, root, shape, shape->auth);
    for (unsigned i = 0; i < shape->servers; i++) {
        add_server(&editor, shape, i + 1);
        for (unsigned n = 0; n < shape->targets; n++)
            add_entry(&editor, there, shape, i + 1, false, n + 1,
                      ports[ETCD_PORTS + i % each * entries + n]);
    }
    for (unsigned i = 0; i < shape->servers; i++)
        for (unsigned n = 0; n < copies; n++)
            add_entry(
                &editor, there, shape, i + 1, true, n + 1,
                ports[ETCD_PORTS + i % each * entries + shape->targets + n]);
    return finish(root, &editor);
}

/* Give all servers their addresses and new ports.
 * @param editor  NULL: only count.
 * @return the most ports that one host takes. */
static unsigned edit_addresses(struct cluster_editor *editor,
                               const struct cluster *map,
                               const struct deploy_shape *shape,
                               const unsigned *ports)
{
    unsigned used[HOSTS_MAX] = {0}, most = 0;

    for (unsigned i = 0; i < map->servers_count; i++) {
        const struct cluster_server *server = &map->servers[i];
        unsigned number = number_of(map, server),
                 host = host_of(shape->hosts, number);
        struct cluster_edit edit = {.kind = CLUSTER_EDIT_ADDRESS,
                                    .server = server->name};

        if (host == HOSTS_NONE)
            continue;
        if (editor != NULL) {
            edit.ports = ports + used[host];
            deploy_server_address(shape, number, &edit);
            cluster_editor_apply(editor, &edit);
        }
        used[host] += cluster_entries(server);
        most = used[host] > most ? used[host] : most;
    }
    return most;
}

static void begin(struct cluster_editor *editor, const struct cluster *map,
                  bool is_next)
{
    cluster_editor_init(editor, map);
    cluster_editor_apply(
        editor, &(struct cluster_edit){.kind = CLUSTER_EDIT_VERSION,
                                       .version = map->version + is_next});
}

int deploy_map_renumber(const char *root, const struct deploy_shape *shape,
                        bool is_next)
{
    struct cluster *map = deploy_map_load(root);
    struct cluster_editor editor;
    unsigned ports[PORTS_MAX];
    int rc = -1;

    if (map != NULL && map->version == 0) {
        rc = deploy_shape_write(root, shape);
    } else if (map != NULL &&
               find_ports(root, edit_addresses(NULL, map, shape, NULL),
                          ports) == 0) {
        begin(&editor, map, is_next);
        edit_etcd(&editor, root, shape, ports, map->deployment);
        edit_addresses(&editor, map, shape, ports + ETCD_PORTS);
        rc = finish(root, &editor);
    }
    cluster_destroy(&map);
    return rc;
}

/* Turn etcd's TLS on or off, if the shape's `auth` calls for that. Clients keep its port. */
static void edit_tls(struct cluster_editor *editor, const char *root,
                     const struct deploy_shape *shape, unsigned peer_port)
{
    unsigned ports[ETCD_PORTS] = {0, peer_port};
    struct deploy_etcd etcd;

    deploy_etcd_read(root, &etcd);
    if (etcd.members == 0 || deploy_etcd_wants_tls(root, &etcd, shape->auth) ==
                                 deploy_etcd_has_tls(&etcd))
        return;
    ports[0] = (unsigned)atoi(strrchr(etcd.places[0], ':') + 1);
    edit_etcd(editor, root, shape, ports, editor->before->deployment);
}

int deploy_auth_change(const char *root, const struct deploy_shape *shape,
                       enum auth_kind auth)
{
    struct deploy_shape next = *shape;
    struct cluster_editor editor;
    struct cluster *map;
    unsigned port;
    int rc;

    if (ports_find(&port, 1) != 0 || (map = deploy_map_load(root)) == NULL)
        return -1;
    next.auth = auth;
    begin(&editor, map, map->version > 0);
    edit_auth(&editor, root, shape, auth);
    edit_tls(&editor, root, &next, port);
    rc = finish(root, &editor);
    cluster_destroy(&map);
    return rc;
}

int deploy_map_add_etcd(const char *root, const char *place)
{
    struct cluster *map = deploy_map_load(root);
    struct cluster_editor editor;
    int rc;

    if (map == NULL)
        return -1;
    cluster_editor_init(&editor, map);
    cluster_editor_apply(
        &editor,
        &(struct cluster_edit){.kind = CLUSTER_EDIT_ETCD, .node = place});
    rc = finish(root, &editor);
    cluster_destroy(&map);
    return rc;
}
