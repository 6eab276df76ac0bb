/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Edits the text of the cluster map: moves copies, and changes the servers.
 *
 * The text is parsed as any cluster file, its strings are changed, and it is
 * written again. Omitted fields stay omitted; comments at its head are kept,
 * others are lost. The result is parsed once more, so that no edit breaks a
 * rule.
 */
#include "map/cluster_edit.h"

#include "base/format.h"
#include "base/nic.h"
#include "map/cluster.h"
#include "map/slices.h"

#define FIRST_REMARK                                                           \
    "# `capstan up` may write this file anew; do not edit it.\n"

/*
 * Slice targets.
 */

static void set_coding(struct cluster_editor *editor,
                       struct cluster_coding coding)
{
    set_number(editor, &editor->raw->erasure_coding.data_slices,
               coding.data_slices);
    set_number(editor, &editor->raw->erasure_coding.per_host, coding.per_host);
}

static void add_slice_target(struct cluster_editor *editor,
                             struct raw_server *server,
                             const struct cluster_edit *edit)
{
    struct raw_coding *coding = &editor->raw->erasure_coding;
    struct cluster_edit numbered = *edit;
    struct raw_target *entry = NULL;
    unsigned id = coding->last_target != NULL
                      ? (unsigned)raw_number(coding->last_target) + 1
                      : SLICES_FIRST_ID;
    char service[64];

    while (id <= TARGETS_MAX && members_has(&editor->before->members, id))
        id++;
    numbered.target = (uint16_t)id;
    editor_choose_service(editor, server, &numbered, service);
    if (id > TARGETS_MAX)
        refuse(editor, "no id is left for a slice target");
    else if (strchr(server->name, ',') != NULL) /* 0.9 would refuse the map */
        refuse(editor,
               "server %.64s: a slice target allows no comma in this name",
               server->name);
    else
        entry = editor_append(editor, &coding->targets, &coding->targets_count);
    if (entry == NULL)
        return;
    if (coding->last_target == NULL)
        set_coding(editor, (struct cluster_coding){});
    set_number(editor, &coding->last_target, id);
    set_number(editor, &entry->id, id);
    set_text(editor, &entry->state, slices_state_name(edit->slice_state));
    set_number(editor, &entry->host, edit->host);
    set_text(editor, &entry->server, server->name);
    set_text(editor, &entry->service, service);
    set_text(editor, &entry->directory,
             FORMATTED("%.4000s/slices-%u", edit->disk, id));
}

static void retire(struct cluster_editor *editor, struct raw_target *target,
                   bool discards)
{
    struct raw_coding *coding = &editor->raw->erasure_coding;
    struct raw_server *server = find_server(editor, target->server);

    if (discards && server != NULL)
        add_text(editor, &server->discards, &server->discards_count,
                 target->directory);
    cluster_raw_clear(cluster_slice_fields, target);
    coding->targets_count--;
    memmove(target, target + 1,
            (size_t)(coding->targets + coding->targets_count - target) *
                sizeof(*target));
}

static void set_slice_state(struct cluster_editor *editor,
                            const struct cluster_edit *edit)
{
    struct raw_coding *coding = &editor->raw->erasure_coding;
    unsigned i = 0;

    while (i < coding->targets_count &&
           raw_number(coding->targets[i].id) != edit->target)
        i++;
    if (i == coding->targets_count)
        refuse(editor, "there is no slice target %u", edit->target);
    else if (edit->slice_state == SLICE_NONE)
        retire(editor, &coding->targets[i], edit->discards);
    else
        set_text(editor, &coding->targets[i].state,
                 slices_state_name(edit->slice_state));
}

/*
 * Servers.
 */

/* @param cards  a list (base/nic.h), or NULL for none. */
static void set_cards(struct cluster_editor *editor, struct raw_server *server,
                      const char *cards)
{
    char list[2 * NIC_LIST_BYTES], *rest = cards != NULL ? list : NULL;

    cluster_list_clear(&server->cards, &server->cards_count);
    snprintf(list, sizeof(list), "%s", cards != NULL ? cards : "");
    while (rest != NULL)
        add_text(editor, &server->cards, &server->cards_count,
                 strsep(&rest, ","));
}

/* Cards belong to an address: a server that moves loses them, and new ones
 * count for all servers there. */
static void move_server(struct cluster_editor *editor,
                        struct raw_server *server,
                        const struct cluster_edit *edit)
{
    const char *address = edit->rdma != NULL ? edit->rdma : edit->node;
    struct raw_cluster *raw = editor->raw;

    if (server->node != NULL && strcmp(raw_address(server), address) != 0)
        set_cards(editor, server, NULL);
    set_text(editor, &server->node, edit->node);
    set_text(editor, &server->rdma, edit->rdma);
    if (editor->rc != 0 || edit->cards == NULL)
        return;
    for (unsigned i = 0; i < raw->servers_count; i++)
        if (strcmp(raw_address(&raw->servers[i]), address) == 0)
            set_cards(editor, &raw->servers[i], edit->cards);
}

static void add_server(struct cluster_editor *editor,
                       const struct cluster_edit *edit)
{
    struct raw_cluster *raw = editor->raw;
    struct raw_server *server =
        mem_grow(raw->servers, raw->servers_count + 1, sizeof(*server));

    if (server == NULL) {
        editor->rc = -ENOMEM;
        return;
    }
    raw->servers = server;
    server += raw->servers_count++;
    *server = (struct raw_server){0};
    set_text(editor, &server->name, edit->server);
    set_text(editor, &server->directory, edit->directory);
    move_server(editor, server, edit);
    if (edit->rdma_provider != NULL)
        set_text(editor, &raw->rdma_provider, edit->rdma_provider);
}

/* A service that is a name stays. */
static void set_port(struct cluster_editor *editor, struct raw_target *entry,
                     unsigned port)
{
    if (raw_number(entry->service) != 0)
        set_number(editor, &entry->service, port);
}

static void set_address(struct cluster_editor *editor,
                        struct raw_server *server,
                        const struct cluster_edit *edit)
{
    struct raw_coding *coding = &editor->raw->erasure_coding;
    const unsigned *ports = edit->ports;

    move_server(editor, server, edit);
    if (edit->rdma == NULL)
        set_text(editor, &editor->raw->rdma_provider, NULL);
    if (ports == NULL)
        return;
    for (unsigned i = 0; i < server->targets_count; i++)
        set_port(editor, &server->targets[i], *ports++);
    for (unsigned i = 0; i < server->copies_count; i++)
        set_port(editor, &server->copies[i], *ports++);
    for (unsigned i = 0; i < coding->targets_count; i++)
        if (strcmp(coding->targets[i].server, server->name) == 0)
            set_port(editor, &coding->targets[i], *ports++);
}

static void remove_server(struct cluster_editor *editor,
                          struct raw_server *server)
{
    struct raw_cluster *raw = editor->raw;
    size_t after = (size_t)(raw->servers + raw->servers_count - server) - 1;

    for (unsigned i = 0; i < raw->erasure_coding.targets_count; i++)
        if (strcmp(raw->erasure_coding.targets[i].server, server->name) == 0)
            refuse(editor, "server %.64s has slice targets", server->name);
    if (server->targets_count + server->copies_count > 0)
        refuse(editor, "server %.64s has copies", server->name);
    cluster_raw_clear(cluster_server_fields, server);
    memmove(server, server + 1, after * sizeof(*server));
    raw->servers_count--;
}

static void remove_disk(struct cluster_editor *editor,
                        struct raw_server *server, const char *directory)
{
    for (unsigned i = 0; i < server->disks_count; i++) {
        if (strcmp(server->disks[i], directory) != 0)
            continue;
        free(server->disks[i]);
        server->disks[i] = server->disks[--server->disks_count];
        return;
    }
    refuse(editor, "server %.64s was given no disk %.300s", server->name,
           directory);
}

/* --- Whole maps --- */

static void add_range(struct cluster_editor *editor, struct members_range range)
{
    add_text(editor, &editor->raw->generations, &editor->raw->generations_count,
             FORMATTED("%u-%u", range.first, range.last));
}

static void set_auth(struct cluster_editor *editor,
                     const struct cluster_edit *edit)
{
    struct raw_cluster *raw = editor->raw;

    set_text(editor, &raw->auth, auth_kind_name(edit->auth));
    set_text(editor, &raw->secret,
             edit->auth != AUTH_NONE ? edit->secret : NULL);
    if (edit->key != NULL)
        set_text(editor, &raw->server_key, edit->key);
}

static void set_deployment(struct cluster_editor *editor,
                           const struct cluster_deployment *record)
{
    struct raw_deployment *raw = &editor->raw->deployment;

    cluster_raw_clear(cluster_deployment_fields, raw);
    if (record->cluster == 0)
        return;
    set_number(editor, &raw->servers, record->servers);
    set_number(editor, &raw->targets, record->targets);
    if (record->copies > 1)
        set_number(editor, &raw->copies, record->copies);
    set_text(editor, &raw->round_robin, record->is_round_robin ? "true" : NULL);
    set_number(editor, &raw->stripe_size, record->stripe_size);
    set_text(editor, &raw->provider, record->provider);
    if (record->etcd_port != 0) {
        set_number(editor, &raw->etcd_port, record->etcd_port);
        for (unsigned i = 0; i < DEPLOYMENT_ETCD_MAX; i++)
            add_text(editor, &raw->etcd_hosts, &raw->etcd_hosts_count,
                     FORMATTED("%u", record->etcd_hosts[i]));
    }
    if (editor->before != NULL)
        return;
    set_text(editor, &editor->raw->cluster,
             FORMATTED("%" PRIx64, record->cluster));
    set_text(editor, &editor->raw->provider, record->provider);
    set_number(editor, &editor->raw->defaults.stripe_size, record->stripe_size);
}

static void edit_server(struct cluster_editor *editor,
                        const struct cluster_edit *edit)
{
    struct raw_server *server = find_server(editor, edit->server);

    if (server == NULL)
        return;
    if (edit->kind == CLUSTER_EDIT_SERVER)
        remove_server(editor, server);
    else if (edit->kind == CLUSTER_EDIT_ADDRESS)
        set_address(editor, server, edit);
    else if (edit->kind == CLUSTER_EDIT_LEAVING)
        set_text(editor, &server->leaving, edit->is_removal ? NULL : "true");
    else if (edit->kind == CLUSTER_EDIT_SLICE_TARGET)
        add_slice_target(editor, server, edit);
    else if (edit->kind == CLUSTER_EDIT_DISCARDED)
        cluster_list_clear(&server->discards, &server->discards_count);
    else if (edit->is_removal)
        remove_disk(editor, server, edit->directory);
    else
        add_text(editor, &server->disks, &server->disks_count, edit->directory);
}

void cluster_editor_apply(struct cluster_editor *editor,
                          const struct cluster_edit *edit)
{
    struct raw_cluster *raw = editor->raw;

    if (editor->rc != 0)
        return;
    switch (edit->kind) {
    case CLUSTER_EDIT_COPY:
    case CLUSTER_EDIT_TARGET:
        (edit->is_removal ? editor_remove_copy : editor_add_copy)(editor, edit);
        break;
    case CLUSTER_EDIT_GENERATION:
        if (raw->generations_count == 0) /* a file lists none for only one */
            add_range(editor, editor->before->members.ranges[0]);
        add_range(editor, edit->range);
        break;
    case CLUSTER_EDIT_RATE:
        editor_set_rate(editor, edit);
        break;
    case CLUSTER_EDIT_AUTH:
        set_auth(editor, edit);
        break;
    case CLUSTER_EDIT_DEPLOYMENT:
        set_deployment(editor, edit->deployment);
        break;
    case CLUSTER_EDIT_CODING: /* the field begins with the first slice target */
        if (raw->erasure_coding.last_target != NULL)
            set_coding(editor, edit->coding);
        break;
    case CLUSTER_EDIT_SLICE_STATE:
        set_slice_state(editor, edit);
        break;
    case CLUSTER_EDIT_VERSION:
        editor->version = edit->version;
        break;
    case CLUSTER_EDIT_RESTORED:
        set_number(editor, &raw->restored_from, edit->version);
        break;
    case CLUSTER_EDIT_ETCD:
        if (edit->is_removal)
            cluster_list_clear(&raw->etcd, &raw->etcd_count);
        else
            add_text(editor, &raw->etcd, &raw->etcd_count, edit->node);
        break;
    case CLUSTER_EDIT_SERVER:
        (edit->is_removal ? edit_server : add_server)(editor, edit);
        break;
    default:
        edit_server(editor, edit);
    }
}

static int write_next(struct cluster_editor *editor, char **next_out)
{
    const char *old =
        editor->before != NULL ? editor->before->text : FIRST_REMARK;
    struct cluster *next = NULL;
    char *text;
    int rc;

    set_text(editor, &editor->raw->version,
             editor->version != 0 ? FORMATTED("%" PRIu64, editor->version)
                                  : NULL);
    rc = editor->rc != 0 ? editor->rc
                         : cluster_raw_write(editor->raw, old, &text);
    if (rc == -EINVAL)
        refuse(editor, "a name has a control character, or is not UTF-8");
    if (rc != 0)
        return rc;
    rc = cluster_parse(text, strlen(text), "the changed map", &next,
                       editor->text);
    cluster_destroy(&next);
    if (rc == 0)
        *next_out = text;
    else
        free(text);
    return rc;
}

void cluster_editor_init(struct cluster_editor *editor,
                         const struct cluster *cluster)
{
    struct cluster_source source = {.name = "the map", .text = editor->text};

    *editor = (struct cluster_editor){.before = cluster};
    if (cluster == NULL) {
        editor->raw = mem_calloc(1, sizeof(*editor->raw));
        editor->rc = editor->raw != NULL ? 0 : -ENOMEM;
        return;
    }
    editor->version = cluster->version + 1;
    editor->rc = cluster_raw_read(&source, cluster->text, strlen(cluster->text),
                                  &editor->raw);
    cluster_source_fini(&source);
    if (editor->rc != 0)
        return;
    editor_write_numbers(editor, cluster);
    /* Shared cards must outlast the server that lists them. */
    for (unsigned i = 0; i < cluster->servers_count; i++)
        set_cards(editor, &editor->raw->servers[i], cluster->servers[i].cards);
}

int cluster_editor_finish(struct cluster_editor *editor, char **next_out)
{
    int rc = editor->rc != 0 ? editor->rc : write_next(editor, next_out);

    cluster_raw_destroy(&editor->raw);
    if (rc == -ENOMEM)
        snprintf(editor->text, CLUSTER_TEXT_MAX, "out of memory");
    return rc;
}

int cluster_edit(const struct cluster *cluster,
                 const struct cluster_edit *edits, unsigned count,
                 char **next_out, char *text)
{
    struct cluster_editor editor;
    int rc;

    cluster_editor_init(&editor, cluster);
    for (unsigned i = 0; i < count; i++)
        cluster_editor_apply(&editor, &edits[i]);
    rc = cluster_editor_finish(&editor, next_out);
    if (rc != 0)
        memcpy(text, editor.text, CLUSTER_TEXT_MAX);
    return rc;
}

/* Write a map without comments and the fields in which a host's file may differ.
 * @return NULL: no memory. */
static char *write_essence(const struct cluster *cluster)
{
    struct cluster_editor editor;
    char *text = NULL;

    cluster_editor_init(&editor, cluster);
    if (editor.rc == 0) {
        cluster_raw_clear(cluster_deployment_fields, &editor.raw->deployment);
        set_text(&editor, &editor.raw->server_key, NULL);
        set_text(&editor, &editor.raw->restored_from, NULL);
        for (unsigned i = 0; i < editor.raw->servers_count; i++) {
            set_text(&editor, &editor.raw->servers[i].leaving, NULL);
            set_cards(&editor, &editor.raw->servers[i], NULL);
        }
        cluster_raw_write(editor.raw, "", &text);
    }
    cluster_raw_destroy(&editor.raw);
    return text;
}

/* True if two maps of one version differ at most in form. */
static bool is_same(const struct cluster *a, const struct cluster *b)
{
    char *as = NULL, *bs = NULL;
    bool is_same = strcmp(a->text, b->text) == 0 ||
                   ((as = write_essence(a)) != NULL &&
                    (bs = write_essence(b)) != NULL && strcmp(as, bs) == 0);

    free(as);
    free(bs);
    return is_same;
}

bool cluster_is_outdated(const struct cluster *ours,
                         const struct cluster *in_etcd)
{
    return ours->version != in_etcd->version ? ours->version < in_etcd->version
                                             : !is_same(ours, in_etcd);
}
