/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * All entries of a repository, sorted so that a directory is followed by
 * everything below it.
 *
 * Units    -
 * Threads  one; a worker may set the state of the item that it was given.
 * Failure  the cause is in the repository's `error`.
 */
#ifndef CAPSTAN_TOOLS_INVENTORY_H
#define CAPSTAN_TOOLS_INVENTORY_H

#include "repository/repository.h"

enum item_state {
    ITEM_DUE,
    ITEM_WAITING, /* --watch: it has just changed */
    ITEM_DONE
};

struct item {
    struct repo_entry entry; /* owns key and text */
    enum item_state state;
    unsigned changes; /* --watch: looks since it was last exported */
    const struct item
        *there; /* of a source: the destination's, during a pass */
    struct dependent *dependents; /* of a destination: see origins.c */
};

struct inventory {
    struct item *items;
    size_t count, room;
};

/** @param inventory_out  empty after a failure. @return as list(). */
int inventory_read(struct repo *repo, struct inventory *inventory_out);
void inventory_fini(struct inventory *inventory);

/** @return NULL if there is none. */
struct item *inventory_find(const struct inventory *inventory, const char *key);

/** The first item behind this one that is not below it; may be the end. */
struct item *inventory_behind(const struct inventory *inventory,
                              struct item *item);

#endif
