/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Edits the text of the cluster map: moves copies, and changes the servers.
 *
 * The text is parsed as any cluster file, its strings are changed, and it is
 * written again. Omitted fields stay omitted; comments at its head are kept,
 * others are lost. The result is parsed once more, so that no edit breaks a
 * rule.
 *
 * Each target must have one entry in some server's list `targets`. If that one
 * is removed, the entry of another copy moves there from `copies`.
 */
#include "map/cluster_raw.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "map/cluster.h"
#include "map/slices.h"

#define PORT_MAX 65535u
#define PORT_MIN 1024u
#define ENTRY_TEXT_MAX 4200 /* of a directory */

/* The position of an entry in a server's lists. */
struct spot {
    struct raw_server *server;
    bool is_copy; /* in its list `copies` */
    unsigned index;
};

static int __attribute__((format(printf, 2, 3)))
refuse(struct cluster_editor *editor, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(editor->text, CLUSTER_TEXT_MAX, format, args);
    va_end(args);
    return -EINVAL;
}

/* Set a field, or remove it if `text` is NULL. */
static int set_text(char **at, const char *text)
{
    char *copy = text != NULL ? mem_strdup(text) : NULL;

    if (copy == NULL && text != NULL)
        return -ENOMEM;
    free(*at);
    *at = copy;
    return 0;
}

static int set_number(char **at, uint64_t number)
{
    char text[24];

    snprintf(text, sizeof(text), "%" PRIu64, number);
    return set_text(at, text);
}

static struct raw_target *entry_at(const struct spot *spot)
{
    return spot->is_copy ? &spot->server->copies[spot->index]
                         : &spot->server->targets[spot->index];
}

/* Find all copies of a target, its own entry first. @return how many. */
static unsigned find_all(const struct cluster_editor *editor, uint16_t target,
                         struct spot spots[COPIES_MAX + 1])
{
    unsigned n = 0;

    for (unsigned is_copy = 0; is_copy < 2; is_copy++)
        for (unsigned i = 0; i < editor->raw->servers_count; i++) {
            struct raw_server *server = &editor->raw->servers[i];
            unsigned count =
                is_copy ? server->copies_count : server->targets_count;

            for (unsigned j = 0; j < count && n <= COPIES_MAX; j++) {
                spots[n] = (struct spot){server, is_copy != 0, j};
                n += strtoul(entry_at(&spots[n])->id, NULL, 10) == target;
            }
        }
    return n;
}

/*
 * Write implicit copy numbers into the raw map, so that they survive a change
 * in the order of its entries. Also copies each server's is_leaving.
 */
static int write_numbers(const struct cluster_editor *editor,
                         const struct cluster *cluster)
{
    const struct cluster_server *server = cluster->servers;
    struct raw_server *raw = editor->raw->servers;
    int rc = 0;

    for (unsigned i = 0; i < cluster->servers_count; i++, server++, raw++) {
        raw->is_leaving = server->is_leaving;
        for (unsigned j = 0; rc == 0 && j < server->targets_count; j++)
            if (server->targets[j].next != NULL || server->targets[j].copy != 0)
                rc = set_number(&raw->targets[j].copy, server->targets[j].copy);
        for (unsigned j = 0; rc == 0 && j < server->copies_count; j++)
            rc = set_number(&raw->copies[j].copy, server->copies[j].copy);
    }
    return rc;
}

/*
 * Lists.
 */

static int append(struct raw_target **list, unsigned *count,
                  const struct raw_target *entry)
{
    struct raw_target *grown = mem_grow(*list, *count + 1, sizeof(**list));

    if (grown == NULL)
        return -ENOMEM;
    *list = grown;
    grown[(*count)++] = *entry;
    return 0;
}

/* Remove an entry from its list. The caller owns its strings. */
static struct raw_target cut(const struct spot *spot)
{
    struct raw_target *at = entry_at(spot), entry = *at;
    unsigned *count = spot->is_copy ? &spot->server->copies_count
                                    : &spot->server->targets_count;

    (*count)--;
    memmove(at, at + 1, (*count - spot->index) * sizeof(*at));
    return entry;
}

static void free_entry(struct raw_target *entry)
{
    free(entry->id);
    free(entry->copy);
    free(entry->replaces);
    free(entry->discards);
    free(entry->fill_mib_s);
    free(entry->service);
    free(entry->directory);
    free(entry->device);
    free(entry->buffered);
    free(entry->plan_memory);
}

/*
 * Edits.
 */

static const struct raw_target *first_entry(const struct raw_server *server)
{
    return server->targets_count > 0  ? &server->targets[0]
           : server->copies_count > 0 ? &server->copies[0]
                                      : NULL;
}

/*
 * Return the parent directory of the server's copies; the caller frees it.
 * @return NULL if it is unknown or a device's directory, or without memory.
 */
static char *find_parent(const struct raw_server *server)
{
    const struct raw_target *beside = first_entry(server);
    char *parent, *slash;

    if (server->directory != NULL)
        return mem_strdup(server->directory);
    if (beside == NULL || beside->device != NULL)
        return NULL;
    parent = mem_strdup(beside->directory);
    slash = parent != NULL ? strrchr(parent, '/') : NULL;
    if (slash != NULL)
        *slash = '\0';
    return parent;
}

/* Clear each `replaces` that names a removed copy: its number may be reused. */
static void forget_replaced(const struct cluster_editor *editor,
                            const struct cluster_edit *edit)
{
    struct spot spots[COPIES_MAX + 1];
    unsigned n = find_all(editor, edit->target, spots);

    for (unsigned i = 0; i < n; i++) {
        struct raw_target *entry = entry_at(&spots[i]);

        if (entry->replaces == NULL ||
            strtoul(entry->replaces, NULL, 10) != edit->copy)
            continue;
        free(entry->replaces);
        free(entry->discards);
        free(entry->fill_mib_s);
        entry->replaces = entry->discards = entry->fill_mib_s = NULL;
    }
}

static int remove_copy(struct cluster_editor *editor,
                       const struct cluster_edit *edit)
{
    struct spot spots[COPIES_MAX + 1];
    unsigned n = find_all(editor, edit->target, spots), at = 0;
    struct raw_server *server;
    struct raw_target entry;
    int rc;

    while (at < n &&
           (entry_at(&spots[at])->copy == NULL
                ? edit->copy != 0
                : strtoul(entry_at(&spots[at])->copy, NULL, 10) != edit->copy))
        at++;
    if (at == n)
        return refuse(editor, "target %u has no copy %u", edit->target,
                      edit->copy);
    if (n == 1)
        return refuse(editor, "copy %u is the only one of target %u",
                      edit->copy, edit->target);
    if (!spots[at].is_copy) { /* another one takes its place */
        struct raw_server *heir = spots[at + 1].server;

        entry = *entry_at(&spots[at + 1]);
        rc = append(&heir->targets, &heir->targets_count, &entry);
        if (rc != 0)
            return rc;
        cut(&spots[at + 1]);
    }
    server = spots[at].server;
    if (server->directory == NULL &&
        server->targets_count + server->copies_count == 1)
        server->directory = find_parent(server);
    entry = cut(&spots[at]);
    rc = edit->discards
             ? cluster_list_add(&server->discards, &server->discards_count,
                                entry.directory)
             : 0;
    free_entry(&entry);
    forget_replaced(editor, edit);
    editor->removed |= 1u << edit->copy;
    return rc;
}

/*
 * Choose a new copy's number: the next free one after the highest, so that
 * numbers are reused as late as possible.
 */
static unsigned choose_number(const struct cluster_editor *editor,
                              const struct spot *spots, unsigned n)
{
    unsigned taken = 0, highest = 0, number;

    for (unsigned i = 0; i < n; i++) {
        const char *text = entry_at(&spots[i])->copy;

        number = text != NULL ? (unsigned)strtoul(text, NULL, 10) : 0;
        taken |= 1u << number;
        highest = number > highest ? number : highest;
    }
    if ((taken | editor->removed) != (1u << COPIES_MAX) - 1)
        taken |= editor->removed;
    for (number = highest + 1; taken & 1u << number % COPIES_MAX; number++)
        ;
    return number % COPIES_MAX;
}

/* Choose a new copy's directory, with a name that is never reused. */
static int choose_directory(struct cluster_editor *editor,
                            const struct raw_server *server,
                            const struct cluster_edit *edit,
                            char path[ENTRY_TEXT_MAX])
{
    char *parent =
        edit->disk != NULL ? mem_strdup(edit->disk) : find_parent(server);

    if (parent == NULL)
        return refuse(editor,
                      "server %.64s: in which directory is the copy to "
                      "be?",
                      server->name);
    snprintf(path, ENTRY_TEXT_MAX, "%.4000s/copy-%u.%" PRIu64, parent,
             edit->target, editor->version);
    free(parent);
    return 0;
}

/* True if etcd, or an entry or the metrics of this node, use the port. */
static bool is_taken(const struct raw_cluster *raw, const char *node,
                     unsigned port)
{
    const char *colon;

    for (unsigned i = 0; i < raw->etcd_count; i++) {
        colon = strrchr(raw->etcd[i], ':');
        if (colon != NULL && strtoul(colon + 1, NULL, 10) == port)
            return true;
    }
    for (unsigned i = 0; i < raw->nslice_targets; i++)
        if (strtoul(raw->slice_targets[i].service, NULL, 10) == port)
            return true;
    for (unsigned i = 0; i < raw->servers_count; i++) {
        const struct raw_server *server = &raw->servers[i];

        if (strcmp(server->node, node) != 0)
            continue;
        colon = server->metrics != NULL ? strrchr(server->metrics, ':') : NULL;
        if (server->metrics != NULL &&
            strtoul(colon != NULL ? colon + 1 : server->metrics, NULL, 10) ==
                port)
            return true;
        for (unsigned j = 0; j < server->targets_count; j++)
            if (strtoul(server->targets[j].service, NULL, 10) == port)
                return true;
        for (unsigned j = 0; j < server->copies_count; j++)
            if (strtoul(server->copies[j].service, NULL, 10) == port)
                return true;
    }
    return false;
}

static unsigned highest_port(const struct raw_target *list, unsigned count,
                             unsigned highest)
{
    for (unsigned i = 0; i < count; i++) {
        unsigned long port = strtoul(list[i].service, NULL, 10);

        highest = port > highest && port <= PORT_MAX ? (unsigned)port : highest;
    }
    return highest;
}

static void choose_service(const struct cluster_editor *editor,
                           const struct raw_server *server,
                           const struct cluster_edit *edit, char service[64])
{
    const struct raw_cluster *raw = editor->raw;
    unsigned port = 0;

    for (unsigned i = 0; i < raw->servers_count; i++) {
        const struct raw_server *each = &raw->servers[i];

        port = highest_port(each->targets, each->targets_count, port);
        port = highest_port(each->copies, each->copies_count, port);
    }
    for (unsigned i = 0; i < raw->nslice_targets; i++)
        port = highest_port(
            &(struct raw_target){.service = raw->slice_targets[i].service}, 1,
            port);
    if (port == 0) { /* they are names */
        snprintf(service, 64, "capstan-%.16s-%u.%" PRIu64, raw->cluster,
                 edit->target, editor->version);
        return;
    }
    port += edit->skips;
    do
        port = port < PORT_MAX ? port + 1 : PORT_MIN;
    while (is_taken(raw, server->node, port));
    snprintf(service, 64, "%u", port);
}

/* Find a server by name. @return NULL, with the error text set, if unknown. */
static struct raw_server *find_server(struct cluster_editor *editor,
                                      const char *name)
{
    for (unsigned i = 0; i < editor->raw->servers_count; i++)
        if (strcmp(editor->raw->servers[i].name, name) == 0)
            return &editor->raw->servers[i];
    refuse(editor, "there is no server %.64s", name);
    return NULL;
}

static int add_copy(struct cluster_editor *editor,
                    const struct cluster_edit *edit)
{
    struct spot spots[COPIES_MAX + 1];
    unsigned n = find_all(editor, edit->target, spots);
    char directory[ENTRY_TEXT_MAX], service[64];
    struct raw_target entry = {0};
    struct raw_server *server;
    int rc = 0;

    if (n == 0 && edit->kind != CLUSTER_EDIT_TARGET)
        return refuse(editor, "there is no target %u", edit->target);
    if (n >= COPIES_MAX)
        return refuse(editor, "target %u has %u copies, and cannot have more",
                      edit->target, n);
    server = find_server(editor, edit->server);
    if (server == NULL)
        return -EINVAL;
    if (edit->directory == NULL)
        rc = choose_directory(editor, server, edit, directory);
    if (rc != 0)
        return rc;
    if (edit->service == NULL)
        choose_service(editor, server, edit, service);
    if (edit->replaces != COPY_NONE && entry_at(&spots[0])->copy == NULL)
        rc = set_number(&entry_at(&spots[0])->copy, 0);
    if (rc == 0)
        rc = set_number(&entry.id, edit->target);
    if (rc == 0 && editor->before != NULL) /* in a first map, by their order */
        rc = set_number(&entry.copy,
                        n > 0 ? choose_number(editor, spots, n) : 0);
    if (rc == 0 && edit->replaces != COPY_NONE)
        rc = set_number(&entry.replaces, edit->replaces);
    if (rc == 0 && edit->replaces != COPY_NONE && edit->discards)
        rc = set_text(&entry.discards, "true");
    if (rc == 0 && edit->replaces != COPY_NONE && edit->fill_mib_s != 0)
        rc = set_number(&entry.fill_mib_s, edit->fill_mib_s);
    if (rc == 0)
        rc = set_text(&entry.service,
                      edit->service != NULL ? edit->service : service);
    if (rc == 0)
        rc = set_text(&entry.directory,
                      edit->directory != NULL ? edit->directory : directory);
    if (rc == 0)
        rc = n > 0 ? append(&server->copies, &server->copies_count, &entry)
                   : append(&server->targets, &server->targets_count, &entry);
    if (rc != 0)
        free_entry(&entry);
    return rc;
}

static int set_rate(struct cluster_editor *editor,
                    const struct cluster_edit *edit)
{
    struct spot spots[COPIES_MAX + 1];
    unsigned n = find_all(editor, edit->target, spots);

    for (unsigned i = 0; i < n; i++) {
        struct raw_target *entry = entry_at(&spots[i]);

        if (entry->copy != NULL && strtoul(entry->copy, NULL, 10) == edit->copy)
            return set_number(&entry->fill_mib_s, edit->fill_mib_s);
    }
    return refuse(editor, "target %u has no copy %u", edit->target, edit->copy);
}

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
    choose_service(editor, server, &numbered, service);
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
        return edit->is_removal ? remove_copy(editor, edit)
                                : add_copy(editor, edit);
    case CLUSTER_EDIT_TARGET:
        return add_copy(editor, edit);
    case CLUSTER_EDIT_GENERATION:
        return add_generation(editor, edit);
    case CLUSTER_EDIT_RATE:
        return set_rate(editor, edit);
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
    editor->rc = write_numbers(editor, cluster);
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
