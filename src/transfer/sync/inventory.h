/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The in-memory listing of one side of a sync, with each item's state; sorted
 * so that a directory is followed by everything below it.
 *
 * Units    -
 * Threads  one; a worker may change the item that it was given.
 * Failure  the cause is in the repository's `error`.
 */
#ifndef CAPSTAN_TRANSFER_SYNC_INVENTORY_H
#define CAPSTAN_TRANSFER_SYNC_INVENTORY_H

#include "transfer/fs/fs.h"
#include "transfer/sync/patterns.h"
#include "transfer/sync/record.h"

enum item_state {
    ITEM_DUE,     /* to be compared; in a destination: to be deleted */
    ITEM_COPY,    /* to be copied */
    ITEM_WAITING, /* --watch: it has just changed, or is held back */
    ITEM_LATER,   /* --watch: a newer checkpoint goes first */
    ITEM_FAILED,
    ITEM_LEFT, /* left out on purpose */
    ITEM_DONE, /* in a destination: it stays */
    ITEM_REMOVED
};

/* Which other items an item holds back as long as it is not copied. */
enum item_hold {
    HOLD_NOTHING,
    HOLD_MARKERS, /* the younger markers of the directories above it */
    HOLD_ALL      /* all that is younger */
};

/* What --watch remembers of a name. */
struct item_history {
    uint16_t changes;    /* looks that found it changed since it was exported */
    uint16_t streak;     /* of them, those in a row up to now */
    uint16_t rests;      /* looks since it last changed */
    uint16_t failures;   /* of this version */
    uint16_t open_looks; /* since it was first found open; 0: it is not */
    int64_t opened_ns;   /* its time then */
    bool is_growing;     /* fast, as a log does not */
    bool is_replaced;    /* the name has had another version */
    bool is_rewritten;   /* one of its inodes has changed in place */
    uint64_t generation; /* the last exported commit of a checkpoint file */
    bool has_exported;
    struct file_version exported; /* as it then was in the destination */
};

struct item {
    struct fs_entry entry; /* owns key and text */
    enum item_state state;
    size_t parent; /* its directory's index; the inventory's count: the top */

    /* Of a source, during a pass: */
    const struct item *there; /* the destination's, if both or neither are
                                 directories */
    struct item *obstacle;    /* the destination's otherwise */
    const char *loss;         /* not NULL: say this when `there` is replaced */
    struct held *held;        /* see hold.h; may be NULL */
    enum item_hold hold;
    bool is_open;        /* a program rewrites it */
    bool is_crowded;     /* as struct record_marks says */
    bool lacks_acl;      /* the same, in an export */
    bool is_pinned;      /* the imported file that it replaces */
    bool has_gap;        /* a directory: a name in it cannot be read */
    bool is_needed;      /* a directory that is to be made */
    bool may_be_renamed; /* over a file of its size and time */
    struct item_history history;

    /* Of a destination: */
    bool is_excluded;
};

struct inventory {
    struct item *items;
    size_t count, room;
    bool has_gap; /* of the top, as an item's */
};

struct inventory_options {
    const struct patterns *patterns;
    bool keeps_excluded; /* they are listed, but no directory of them is read */
    const char *only;    /* not NULL: just this name in the top */
};

/** List a repository, and sort its entries.
 *  @param inventory_out  empty after a failure.
 *  @return as list(). */
int inventory_read(struct fs *repo, const struct inventory_options *options,
                   struct inventory *inventory_out);
void inventory_fini(struct inventory *inventory);

/** Find the item with this key. If S3 has both a file and a directory of that
 *  name, this is the file.
 *  @return NULL if there is none. */
struct item *inventory_find(const struct inventory *inventory, const char *key);

/** Find the directory with this key or, without `is_directory`, the item of any
 *  other type.
 *  @return NULL if there is none. */
struct item *inventory_find_kind(const struct inventory *inventory,
                                 const char *key, bool is_directory);

/** The first item after this one that is not below it; may be the end. */
struct item *inventory_behind(const struct inventory *inventory,
                              struct item *item);

/** The index (see item.parent) of a directory's parent; SIZE_MAX at the top. */
size_t inventory_above(const struct inventory *inventory, size_t directory);

/** The index (see item.parent) of a key's directory; SIZE_MAX: not listed. */
size_t inventory_directory_of(const struct inventory *inventory,
                              const char *key);

/** Find the range of the items below a directory.
 *  @param directory  as item.parent; SIZE_MAX has none. */
struct item *inventory_below(const struct inventory *inventory,
                             size_t directory, struct item **behind_out);

/** The number of names in a directory, which is given as item.parent. */
size_t inventory_count_in(const struct inventory *inventory, size_t directory);

#endif
