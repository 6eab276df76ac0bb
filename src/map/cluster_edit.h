/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What cluster_edit.c and cluster_edit_copies.c share.
 *
 * Units, threads and failure as cluster_edit() in cluster.h.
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

#define ENTRY_TEXT_MAX 4200 /* of a directory */

[[gnu::format(printf, 2, 3)]] static inline int
refuse(struct cluster_editor *editor, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(editor->text, CLUSTER_TEXT_MAX, format, args);
    va_end(args);
    return -EINVAL;
}

/* Set a field, or remove it if `text` is NULL. */
static inline int set_text(char **at, const char *text)
{
    char *copy = text != NULL ? mem_strdup(text) : NULL;

    if (copy == NULL && text != NULL)
        return -ENOMEM;
    free(*at);
    *at = copy;
    return 0;
}

static inline int set_number(char **at, uint64_t number)
{
    char text[24];

    snprintf(text, sizeof(text), "%" PRIu64, number);
    return set_text(at, text);
}

/* Find a server by name. @return NULL, with the error text set, if unknown. */
static inline struct raw_server *find_server(struct cluster_editor *editor,
                                             const char *name)
{
    for (unsigned i = 0; i < editor->raw->servers_count; i++)
        if (strcmp(editor->raw->servers[i].name, name) == 0)
            return &editor->raw->servers[i];
    refuse(editor, "there is no server %.64s", name);
    return NULL;
}

/** Write implicit copy numbers into the raw map. @return 0 or -ENOMEM. */
int editor_write_numbers(const struct cluster_editor *editor,
                         const struct cluster *cluster);

/* These carry out one edit. @return 0, -ENOMEM, or -EINVAL with the text set. */
int editor_add_copy(struct cluster_editor *editor,
                    const struct cluster_edit *edit);
int editor_remove_copy(struct cluster_editor *editor,
                       const struct cluster_edit *edit);
int editor_set_rate(struct cluster_editor *editor,
                    const struct cluster_edit *edit);

/** Choose a free port, or a name, for a new entry of this server. */
void editor_choose_service(const struct cluster_editor *editor,
                           const struct raw_server *server,
                           const struct cluster_edit *edit, char service[64]);

#endif
