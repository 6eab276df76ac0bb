/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Adds and removes the copies of a target in a map that is being edited, and
 * chooses a new copy's number, directory and port.
 *
 * Each target must have one entry in some server's list `targets`. If that one
 * is removed, the entry of another copy moves there from `copies`.
 */
#include "map/cluster_edit.h"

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
 * in the order of its entries. Also copies each server's is_leaving.
 */
int editor_write_numbers(const struct cluster_editor *editor,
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

int editor_remove_copy(struct cluster_editor *editor,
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
    editor->buffered = entry.buffered == NULL     ? NULL
                       : entry.buffered[0] == 't' ? "true"
                                                  : "false";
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

    if (port == raw->deployment.etcd_port)
        return true;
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

int editor_add_copy(struct cluster_editor *editor,
                    const struct cluster_edit *edit)
{
    struct spot spots[COPIES_MAX + 1];
    unsigned n = find_all(editor, edit->target, spots);
    const char *buffered = inherit_buffered(editor, edit, spots, n);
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
        editor_choose_service(editor, server, edit, service);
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
    if (rc == 0 && buffered != NULL)
        rc = set_text(&entry.buffered, buffered);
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

int editor_set_rate(struct cluster_editor *editor,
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
