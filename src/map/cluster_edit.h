/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What cluster_edit.c and cluster_edit_copies.c share.
 *
 * Units and threads as cluster_edit() in cluster.h.
 * Failure  any one is noted in editor->rc, and the raw map is then discarded.
 */
#ifndef CAPSTAN_MAP_CLUSTER_EDIT_H
#define CAPSTAN_MAP_CLUSTER_EDIT_H

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "map/cluster_raw.h"

[[gnu::format(printf, 2, 3)]] static inline void
refuse(struct cluster_editor *editor, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(editor->text, CLUSTER_TEXT_MAX, format, args);
    va_end(args);
    editor->rc = -EINVAL;
}

/* Set a field, or remove it if `text` is NULL. */
static inline void set_text(struct cluster_editor *editor, char **at,
                            const char *text)
{
    char *copy = text != NULL ? mem_strdup(text) : NULL;

    if (copy == NULL && text != NULL)
        editor->rc = -ENOMEM;
    free(*at);
    *at = copy;
}

static inline void set_number(struct cluster_editor *editor, char **at,
                              uint64_t number)
{
    char text[24];

    snprintf(text, sizeof(text), "%" PRIu64, number);
    set_text(editor, at, text);
}

static inline void add_text(struct cluster_editor *editor, char ***list,
                            unsigned *count, const char *text)
{
    if (cluster_list_add(list, count, text) != 0)
        editor->rc = -ENOMEM;
}

/* Find a server by name. @return NULL, after a refusal, if unknown. */
static inline struct raw_server *find_server(struct cluster_editor *editor,
                                             const char *name)
{
    for (unsigned i = 0; i < editor->raw->servers_count; i++)
        if (strcmp(editor->raw->servers[i].name, name) == 0)
            return &editor->raw->servers[i];
    refuse(editor, "there is no server %.64s", name);
    return NULL;
}

/** Write implicit copy numbers into the raw map. */
void editor_write_numbers(struct cluster_editor *editor,
                          const struct cluster *cluster);

/** Append an empty entry to a list. @return NULL: no memory. */
struct raw_target *editor_append(struct cluster_editor *editor,
                                 struct raw_target **list, unsigned *count);

/* These carry out one edit. */
void editor_add_copy(struct cluster_editor *editor,
                     const struct cluster_edit *edit);
void editor_remove_copy(struct cluster_editor *editor,
                        const struct cluster_edit *edit);
void editor_set_rate(struct cluster_editor *editor,
                     const struct cluster_edit *edit);

/** Choose a free port, or a name, for a new entry of this server. */
void editor_choose_service(const struct cluster_editor *editor,
                           const struct raw_server *server,
                           const struct cluster_edit *edit, char service[64]);

#endif
