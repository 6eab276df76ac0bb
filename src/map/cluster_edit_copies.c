/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Adds and removes the copies of a target in a map that is being edited, and
 * chooses a new copy's number, directory and port.
 *
 * Each target must have one entry in some server's list `targets`. If that one
 * is removed, the entry of another copy moves there from `copies`.
 */
#include "map/cluster_edit.h"

#include "base/format.h"

#define PORT_MAX 65535u
#define PORT_MIN 1024u

/* The position of an entry in a server's lists. */
struct spot {
    struct raw_server *server;
    bool is_copy; /* in its list `copies` */
    unsigned index;
};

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
 * in the order of its entries.
 */
void editor_write_numbers(struct cluster_editor *editor,
                          const struct cluster *cluster)
{
    const struct cluster_server *server = cluster->servers;
    struct raw_server *raw = editor->raw->servers;

    for (unsigned i = 0; i < cluster->servers_count; i++, server++, raw++) {
        for (unsigned j = 0; j < server->targets_count; j++)
            if (server->targets[j].next != NULL || server->targets[j].copy != 0)
                set_number(editor, &raw->targets[j].copy,
                           server->targets[j].copy);
        for (unsigned j = 0; j < server->copies_count; j++)
            set_number(editor, &raw->copies[j].copy, server->copies[j].copy);
    }
}

/*
 * Lists.
 */

struct raw_target *editor_append(struct cluster_editor *editor,
                                 struct raw_target **list, unsigned *count)
{
    struct raw_target *grown = mem_grow(*list, *count + 1, sizeof(**list));

    if (grown == NULL) {
        editor->rc = -ENOMEM;
        return NULL;
    }
    *list = grown;
    grown[*count] = (struct raw_target){};
    return &grown[(*count)++];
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

/*
 * Edits.
 */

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

void editor_remove_copy(struct cluster_editor *editor,
                        const struct cluster_edit *edit)
{
    struct spot spots[COPIES_MAX + 1];
    unsigned n = find_all(editor, edit->target, spots), at = 0;
    struct raw_server *server;
    struct raw_target entry;
    char path[PATH_MAX];

    while (at < n && raw_number(entry_at(&spots[at])->copy) != edit->copy)
        at++;
    if (at == n || n == 1) {
        if (at == n)
            refuse(editor, "target %u has no copy %u", edit->target,
                   edit->copy);
        else
            refuse(editor, "copy %u is the only one of target %u", edit->copy,
                   edit->target);
        return;
    }
    if (!spots[at].is_copy) { /* another one takes its place */
        struct raw_server *heir = spots[at + 1].server;
        struct raw_target *moved =
            editor_append(editor, &heir->targets, &heir->targets_count);

        if (moved == NULL)
            return;
        *moved = cut(&spots[at + 1]);
    }
    server = spots[at].server;
    if (server->targets_count + server->copies_count == 1)
        set_text(editor, &server->directory, cluster_first_disk(server, path));
    entry = cut(&spots[at]);
    if (edit->discards)
        add_text(editor, &server->discards, &server->discards_count,
                 entry.directory);
    editor->buffered = entry.buffered == NULL     ? NULL
                       : entry.buffered[0] == 't' ? "true"
                                                  : "false";
    cluster_raw_clear(cluster_target_fields, &entry);
    forget_replaced(editor, edit);
    editor->removed |= 1u << edit->copy;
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
        number = (unsigned)raw_number(entry_at(&spots[i])->copy);
        taken |= 1u << number;
        highest = number > highest ? number : highest;
    }
    if ((taken | editor->removed) != (1u << COPIES_MAX) - 1)
        taken |= editor->removed;
    for (number = highest + 1; taken & 1u << number % COPIES_MAX; number++)
        ;
    return number % COPIES_MAX;
}

/* True if etcd, or an entry or the metrics of this node, use the port. */
static bool is_taken(const struct raw_cluster *raw, const char *node,
                     unsigned port)
{
    const char *colon;

    if (port == raw_number(raw->deployment.etcd_port))
        return true;
    for (unsigned i = 0; i < raw->etcd_count; i++) {
        colon = strrchr(raw->etcd[i], ':');
        if (colon != NULL && strtoul(colon + 1, NULL, 10) == port)
            return true;
    }
    for (unsigned i = 0; i < raw->erasure_coding.targets_count; i++)
        if (raw_number(raw->erasure_coding.targets[i].service) == port)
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

void editor_choose_service(const struct cluster_editor *editor,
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
    port = highest_port(raw->erasure_coding.targets,
                        raw->erasure_coding.targets_count, port);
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

/* Return `buffered` for a new copy: that of the one whose place it takes, else
 * that of the target. @return NULL: the default. */
static const char *inherit_buffered(const struct cluster_editor *editor,
                                    const struct cluster_edit *edit,
                                    const struct spot *spots, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        const struct raw_target *entry = entry_at(&spots[i]);

        if (entry->copy != NULL &&
            strtoul(entry->copy, NULL, 10) == edit->replaces)
            return entry->buffered;
    }
    if (editor->removed != 0)
        return editor->buffered;
    return n > 0 ? entry_at(&spots[0])->buffered : NULL;
}

/* Set a new copy's port and directory, which gets a name that is never reused. */
static void set_place(struct cluster_editor *editor,
                      const struct raw_server *server,
                      const struct cluster_edit *edit, struct raw_target *entry)
{
    char path[PATH_MAX], service[64];
    const char *disk =
        edit->disk != NULL ? edit->disk : cluster_first_disk(server, path);

    if (edit->service == NULL)
        editor_choose_service(editor, server, edit, service);
    set_text(editor, &entry->service,
             edit->service != NULL ? edit->service : service);
    if (edit->directory != NULL)
        set_text(editor, &entry->directory, edit->directory);
    else if (disk != NULL)
        set_text(editor, &entry->directory,
                 FORMATTED("%.4000s/copy-%u.%" PRIu64, disk, edit->target,
                           editor->version));
    else
        refuse(editor, "server %.64s: in which directory is the copy to be?",
               server->name);
}

void editor_add_copy(struct cluster_editor *editor,
                     const struct cluster_edit *edit)
{
    struct spot spots[COPIES_MAX + 1];
    unsigned n = find_all(editor, edit->target, spots);
    struct raw_target entry = {}, *added;
    struct raw_server *server = NULL;

    if (n == 0 && edit->kind != CLUSTER_EDIT_TARGET)
        refuse(editor, "there is no target %u", edit->target);
    else if (n >= COPIES_MAX)
        refuse(editor, "target %u has %u copies, and cannot have more",
               edit->target, n);
    else
        server = find_server(editor, edit->server);
    if (server == NULL)
        return;
    set_place(editor, server, edit, &entry);
    set_number(editor, &entry.id, edit->target);
    if (editor->before != NULL) /* in a first map, by their order */
        set_number(editor, &entry.copy,
                   n > 0 ? choose_number(editor, spots, n) : 0);
    set_text(editor, &entry.buffered, inherit_buffered(editor, edit, spots, n));
    if (edit->replaces != COPY_NONE) {
        if (entry_at(&spots[0])->copy == NULL)
            set_number(editor, &entry_at(&spots[0])->copy, 0);
        set_number(editor, &entry.replaces, edit->replaces);
        set_text(editor, &entry.discards, edit->discards ? "true" : NULL);
        if (edit->fill_mib_s != 0)
            set_number(editor, &entry.fill_mib_s, edit->fill_mib_s);
    }
    added =
        n > 0 ? editor_append(editor, &server->copies, &server->copies_count)
              : editor_append(editor, &server->targets, &server->targets_count);
    if (added != NULL)
        *added = entry;
    else
        cluster_raw_clear(cluster_target_fields, &entry);
}

void editor_set_rate(struct cluster_editor *editor,
                     const struct cluster_edit *edit)
{
    struct spot spots[COPIES_MAX + 1];
    unsigned n = find_all(editor, edit->target, spots);

    for (unsigned i = 0; i < n; i++) {
        struct raw_target *entry = entry_at(&spots[i]);

        if (entry->copy != NULL && raw_number(entry->copy) == edit->copy) {
            set_number(editor, &entry->fill_mib_s, edit->fill_mib_s);
            return;
        }
    }
    refuse(editor, "target %u has no copy %u", edit->target, edit->copy);
}
