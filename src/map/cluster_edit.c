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

#include "map/cluster.h"
#include "map/slices.h"

/*
 * Slice targets.
 */

static int add_slice_target(struct cluster_editor *editor,
                            const struct cluster_edit *edit)
{
    struct raw_cluster *raw = editor->raw;
    struct raw_server *server = find_server(editor, edit->server);
    char directory[ENTRY_TEXT_MAX], service[64];
    struct cluster_edit numbered = *edit;
    unsigned id =
        raw->coding.last_id != 0 ? raw->coding.last_id + 1u : SLICES_FIRST_ID;

    if (server == NULL)
        return -EINVAL;
    while (id <= TARGETS_MAX && members_has(&editor->before->members, id))
        id++;
    if (id > TARGETS_MAX)
        return refuse(editor, "no id is left for a slice target");
    if (strpbrk(edit->disk, "\r\n") != NULL ||
        strpbrk(edit->server, ",\r\n") != NULL)
        return refuse(editor,
                      "server %.64s: a slice target allows no line break in "
                      "its directory, and no comma in this name",
                      edit->server);
    numbered.target = raw->coding.last_id = (uint16_t)id;
    snprintf(directory, sizeof(directory), "%.4000s/slices-%u", edit->disk, id);
    editor_choose_service(editor, server, &numbered, service);
    return cluster_raw_slice_add(
        raw, &(struct raw_slice_target){numbered.target, edit->slice_state,
                                        edit->host, server->name, service,
                                        directory});
}

static int retire(struct cluster_editor *editor,
                  struct raw_slice_target *target, bool discards)
{
    struct raw_cluster *raw = editor->raw;
    struct raw_server *server = find_server(editor, target->server);
    int rc = discards && server != NULL
                 ? cluster_list_add(&server->discards, &server->discards_count,
                                    target->directory)
                 : 0;

    cluster_raw_slice_fini(target);
    raw->nslice_targets--;
    memmove(target, target + 1,
            (size_t)(raw->slice_targets + raw->nslice_targets - target) *
                sizeof(*target));
    return rc;
}

static int set_slice_state(struct cluster_editor *editor,
                           const struct cluster_edit *edit)
{
    struct raw_cluster *raw = editor->raw;

    for (unsigned i = 0; i < raw->nslice_targets; i++) {
        struct raw_slice_target *target = &raw->slice_targets[i];

        if (target->id != edit->target)
            continue;
        target->state = edit->slice_state;
        return target->state == SLICE_NONE
                   ? retire(editor, target, edit->discards)
                   : 0;
    }
    return refuse(editor, "there is no slice target %u", edit->target);
}

static int set_slice_ports(struct raw_cluster *raw, const char *server,
                           const unsigned *ports)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < raw->nslice_targets; i++) {
        struct raw_slice_target *target = &raw->slice_targets[i];

        if (strcmp(target->server, server) == 0 &&
            strtoul(target->service, NULL, 10) != 0)
            rc = set_number(&target->service, *ports++);
    }
    return rc;
}

/*
 * Servers.
 */

static int add_server(struct cluster_editor *editor,
                      const struct cluster_edit *edit)
{
    struct raw_cluster *raw = editor->raw;
    struct raw_server *server =
        mem_grow(raw->servers, raw->servers_count + 1, sizeof(*server));
    int rc;

    if (server == NULL)
        return -ENOMEM;
    raw->servers = server;
    server += raw->servers_count++;
    *server = (struct raw_server){0};
    rc = set_text(&server->name, edit->server);
    if (rc == 0)
        rc = set_text(&server->node, edit->node);
    if (rc == 0)
        rc = set_text(&server->rdma, edit->rdma);
    if (rc == 0)
        rc = cluster_raw_cards_add(raw, edit);
    if (rc == 0 && edit->rdma_provider != NULL)
        rc = set_text(&raw->rdma_provider, edit->rdma_provider);
    return rc == 0 ? set_text(&server->directory, edit->directory) : rc;
}

static int set_ports(struct raw_target *list, unsigned count,
                     const unsigned *ports)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < count; i++)
        if (strtoul(list[i].service, NULL, 10) != 0)
            rc = set_number(&list[i].service, ports[i]);
    return rc;
}

static int set_address(struct raw_cluster *raw, struct raw_server *server,
                       const struct cluster_edit *edit)
{
    int rc = set_text(&server->node, edit->node);

    if (rc == 0)
        rc = set_text(&server->rdma, edit->rdma);
    if (rc == 0)
        rc = cluster_raw_cards_add(raw, edit);
    if (rc == 0 && edit->rdma == NULL)
        rc = set_text(&raw->rdma_provider, NULL);
    if (rc != 0 || edit->ports == NULL)
        return rc;
    rc = set_ports(server->targets, server->targets_count, edit->ports);
    if (rc == 0)
        rc = set_slice_ports(raw, server->name,
                             edit->ports + server->targets_count +
                                 server->copies_count);
    return rc != 0 ? rc
                   : set_ports(server->copies, server->copies_count,
                               edit->ports + server->targets_count);
}

static int remove_server(struct cluster_editor *editor,
                         struct raw_server *server)
{
    struct raw_cluster *raw = editor->raw;
    size_t after = (size_t)(raw->servers + raw->servers_count - server) - 1;

    if (server->targets_count + server->copies_count > 0)
        return refuse(editor, "server %.64s has copies", server->name);
    for (unsigned i = 0; i < raw->nslice_targets; i++)
        if (strcmp(raw->slice_targets[i].server, server->name) == 0)
            return refuse(editor, "server %.64s has slice targets",
                          server->name);
    cluster_list_clear(&server->disks, &server->disks_count);
    cluster_list_clear(&server->discards, &server->discards_count);
    free(server->name);
    free(server->node);
    free(server->rdma);
    free(server->metrics);
    free(server->directory);
    free(server->targets);
    free(server->copies);
    memmove(server, server + 1, after * sizeof(*server));
    raw->servers_count--;
    return 0;
}

static int remove_disk(struct cluster_editor *editor, struct raw_server *server,
                       const char *directory)
{
    for (unsigned i = 0; i < server->disks_count; i++) {
        if (strcmp(server->disks[i], directory) != 0)
            continue;
        free(server->disks[i]);
        server->disks[i] = server->disks[--server->disks_count];
        return 0;
    }
    return refuse(editor, "server %.64s was given no disk %.300s", server->name,
                  directory);
}

static int add_range(struct raw_cluster *raw, struct members_range range)
{
    char text[16];

    snprintf(text, sizeof(text), "%u-%u", range.first, range.last);
    return cluster_list_add(&raw->generations, &raw->generations_count, text);
}

/*
 * Append a generation's range of targets. A file with only one generation lists
 * none, so that one's range is added first.
 */
static int add_generation(struct cluster_editor *editor,
                          const struct cluster_edit *edit)
{
    int rc = editor->raw->generations_count == 0
                 ? add_range(editor->raw, editor->before->members.ranges[0])
                 : 0;

    return rc != 0 ? rc : add_range(editor->raw, edit->range);
}

/* --- Whole maps --- */

static int set_auth(struct raw_cluster *raw, const struct cluster_edit *edit)
{
    int rc = set_text(&raw->auth, auth_kind_name(edit->auth));

    if (edit->key != NULL)
        snprintf(raw->key, sizeof(raw->key), "%s", edit->key);
    return rc != 0 ? rc
                   : set_text(&raw->secret,
                              edit->auth != AUTH_NONE ? edit->secret : NULL);
}

static int set_deployment(struct cluster_editor *editor,
                          const struct cluster_deployment *record)
{
    struct raw_cluster *raw = editor->raw;
    char id[24];
    int rc;

    raw->deployment = *record;
    if (editor->before != NULL)
        return 0;
    snprintf(id, sizeof(id), "%" PRIx64, record->cluster);
    rc = set_text(&raw->cluster, id);
    if (rc == 0)
        rc = set_text(&raw->provider, record->provider);
    return rc != 0
               ? rc
               : set_number(&raw->defaults.stripe_size, record->stripe_size);
}

static int edit_server(struct cluster_editor *editor,
                       const struct cluster_edit *edit)
{
    struct raw_server *server = find_server(editor, edit->server);

    if (server == NULL)
        return -EINVAL;
    switch (edit->kind) {
    case CLUSTER_EDIT_SERVER:
        return remove_server(editor, server);
    case CLUSTER_EDIT_ADDRESS:
        return set_address(editor->raw, server, edit);
    case CLUSTER_EDIT_LEAVING:
        server->is_leaving = !edit->is_removal;
        return 0;
    case CLUSTER_EDIT_DISK:
        return edit->is_removal
                   ? remove_disk(editor, server, edit->directory)
                   : cluster_list_add(&server->disks, &server->disks_count,
                                      edit->directory);
    default:
        cluster_list_clear(&server->discards, &server->discards_count);
        return 0;
    }
}

static int apply_edit(struct cluster_editor *editor,
                      const struct cluster_edit *edit)
{
    struct raw_cluster *raw = editor->raw;

    switch (edit->kind) {
    case CLUSTER_EDIT_COPY:
        return edit->is_removal ? editor_remove_copy(editor, edit)
                                : editor_add_copy(editor, edit);
    case CLUSTER_EDIT_TARGET:
        return editor_add_copy(editor, edit);
    case CLUSTER_EDIT_GENERATION:
        return add_generation(editor, edit);
    case CLUSTER_EDIT_RATE:
        return editor_set_rate(editor, edit);
    case CLUSTER_EDIT_AUTH:
        return set_auth(raw, edit);
    case CLUSTER_EDIT_DEPLOYMENT:
        return set_deployment(editor, edit->deployment);
    case CLUSTER_EDIT_CODING:
        raw->coding.data_slices = edit->coding.data_slices;
        raw->coding.per_host = edit->coding.per_host;
        return 0;
    case CLUSTER_EDIT_SLICE_TARGET:
        return add_slice_target(editor, edit);
    case CLUSTER_EDIT_SLICE_STATE:
        return set_slice_state(editor, edit);
    case CLUSTER_EDIT_VERSION:
        editor->version = edit->version;
        return 0;
    case CLUSTER_EDIT_RESTORED:
        raw->restored_from = edit->version;
        return 0;
    case CLUSTER_EDIT_ETCD:
        if (!edit->is_removal)
            return cluster_list_add(&raw->etcd, &raw->etcd_count, edit->node);
        cluster_list_clear(&raw->etcd, &raw->etcd_count);
        return 0;
    case CLUSTER_EDIT_SERVER:
        return edit->is_removal ? edit_server(editor, edit)
                                : add_server(editor, edit);
    default:
        return edit_server(editor, edit);
    }
}

static int write_next(struct cluster_editor *editor, char **next_out)
{
    struct cluster *next = NULL;
    char *text;
    int rc = editor->version != 0
                 ? set_number(&editor->raw->version, editor->version)
                 : set_text(&editor->raw->version, NULL);

    if (rc == 0)
        rc = cluster_raw_write(
            editor->raw, editor->before != NULL ? editor->before->text : "",
            &text);
    if (rc != 0)
        return rc == -EINVAL ? refuse(editor, "a name has a control character")
                             : rc;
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
    *editor = (struct cluster_editor){.before = cluster};
    if (cluster == NULL) {
        editor->raw = mem_calloc(1, sizeof(*editor->raw));
        editor->rc = editor->raw != NULL ? 0 : -ENOMEM;
        return;
    }
    editor->version = cluster->version + 1;
    editor->rc = cluster_raw_load(
        &(struct cluster_source){"the map", cluster->text,
                                 strlen(cluster->text), editor->text},
        &editor->raw);
    if (editor->rc != 0)
        return;
    editor->raw->deployment = cluster->deployment;
    editor->raw->restored_from = cluster->restored_from;
    memcpy(editor->raw->key, cluster->auth.key, AUTH_KEY_SIZE);
    editor->rc = editor_write_numbers(editor, cluster);
}

void cluster_editor_apply(struct cluster_editor *editor,
                          const struct cluster_edit *edit)
{
    if (editor->rc == 0)
        editor->rc = apply_edit(editor, edit);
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

/* Skip the leading comment lines, up to those on erasure coding. */
static const char *skip_comments(const char *text)
{
    while (*text == '#' &&
           strncmp(text, NOTE_CODING, strlen(NOTE_CODING)) != 0) {
        text += strcspn(text, "\n");
        text += *text == '\n';
    }
    return text;
}

/*
 * True if two maps differ at most in form. Rewriting both without an edit
 * normalizes them.
 */
static bool is_same(const struct cluster *a, const struct cluster *b)
{
    char ignored[CLUSTER_TEXT_MAX], *as = NULL, *bs = NULL;
    bool is_same = strcmp(a->text, b->text) == 0;

    if (!is_same && cluster_edit(a, NULL, 0, &as, ignored) == 0 &&
        cluster_edit(b, NULL, 0, &bs, ignored) == 0)
        is_same = strcmp(skip_comments(as), skip_comments(bs)) == 0;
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
