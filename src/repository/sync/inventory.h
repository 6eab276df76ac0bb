/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The in-memory listing of one side of a sync, with each item's state; sorted
 * so that a directory is followed by everything below it.
 *
 * Units    -
 * Threads  one; a worker may change the item that it was given.
 * Failure  the cause is in the repository's `error`.
 */
#ifndef CAPSTAN_REPOSITORY_SYNC_INVENTORY_H
#define CAPSTAN_REPOSITORY_SYNC_INVENTORY_H

#include "repository/commits/manifest.h"
#include "transfer/fs/commit.h"
#include "repository/sync/patterns.h"
#include "repository/sync/record.h"

enum item_state {
    ITEM_DUE,  /* to be compared; in a destination: to be deleted */
    ITEM_COPY, /* to be copied */
    ITEM_FAILED,
    ITEM_LEFT, /* left out on purpose */
    ITEM_DONE, /* in a destination: it stays */
    ITEM_REMOVED
};

/* What --watch remembers of a file from look to look. Its times are looks'. */
struct item_history {
    uint64_t
        begun_ns; /* it was made, emptied, or first changed after a commit */
    uint64_t changed_ns; /* it was last changed other than by an append */
    uint64_t grown_ns;
    uint64_t open_ns;         /* it was last seen open, with a live writer */
    uint64_t mark, mark_size; /* a write mark, and its size at that time */
    uint32_t changes;         /* looks that found the name changed, in a row */
    bool is_rewritten;        /* in place */
    bool is_examined;         /* the next three are known */
    bool is_open;             /* its writer has not closed it */
    bool is_killed;           /* and never will */
    bool is_text;             /* it ends in lines of text */
    bool was_closed;          /* after it was seen open */
    bool is_long_lived;       /* it was open at a cut */
};

/* What is exported for an item. */
struct held {
    struct fs_entry source; /* its inode, or a snapshot of it */
    struct fs_commit commit;
    char *bytes; /* a small file's; else NULL */
};

struct item {
    struct fs_entry entry; /* owns key and text */
    enum item_state state;
    size_t parent; /* its directory's index; the inventory's count: the top */
    bool is_empty; /* no item lies below it */

    /* Of a source, during a pass: */
    const struct item *there; /* the destination's, if both or neither are
                                 directories */
    struct item *obstacle;    /* the destination's otherwise */
    const char *loss;         /* not NULL: say this when `there` is replaced */
    /* Its entry in the repository's commit, if the repository has that version. */
    const struct commit_entry *committed;
    const char *stored;  /* not NULL: the key under which the source has it */
    bool is_written;     /* a directory: names in its copy change */
    bool is_open;        /* a program rewrites it */
    bool is_crowded;     /* as struct record_marks says */
    bool lacks_acl;      /* the same, in an export */
    bool is_pinned;      /* the imported file that it replaces */
    bool has_gap;        /* a directory: a name in it cannot be read */
    bool is_needed;      /* a directory that is to be made */
    bool may_be_renamed; /* over a file of its size and time */
    bool may_be_moved;   /* with its directory; only its record can tell */

    /* Of a cut (repository/watch): */
    struct item_history history;
    struct held *held;            /* may be NULL */
    struct commit_change *change; /* may be NULL */
    const char *target;  /* not NULL: the key under which it is staged */
    uint64_t mark;       /* the write mark of its capture; 0: none */
    uint64_t known;      /* of a tail: the bytes before it */
    int64_t recorded_ns; /* its ctime after its export */
    bool has_grown;      /* it begins with its committed version */
    bool is_tail;        /* only its new bytes are copied, and in place */
    bool has_tail; /* an export without a commit has copied some of those */
    bool is_unfinished; /* it is open, and no log */
    bool is_moving;     /* it changed during the cut */
    bool is_spoiled;    /* it changed during its export */
    bool is_compared;   /* by this export */
    bool has_copy;      /* after its export: the repository has this name */
    bool has_origin;    /* it had one under a soft seal when it was exported */
    bool is_conflict;
    /* Its name was away at an earlier cut, so --delete may have taken its copy. */
    bool is_arrived;
    bool is_foreign; /* the file that it replaces is not ours */

    /* Of a destination: */
    bool is_excluded;
};

struct inventory {
    struct item *items;
    size_t count, room, finger;
    bool has_commits; /* FS_COMMITS is there; it is never listed */
};

/** Choose the key under which an entry is listed.
 *  @param key  PATH_MAX bytes, which the result may borrow. */
typedef const char *inventory_key_fn(void *ctx, const struct fs_entry *entry,
                                     char *key);

struct inventory_options {
    const struct patterns *patterns;
    bool keeps_excluded; /* they are listed, but no directory of them is read */
    const char *only;    /* not NULL: just this name in the top */
    inventory_key_fn *key_of; /* may be NULL */
    void *ctx;
};

/** List a repository, and sort its entries.
 *  @param inventory_out  empty after a failure.
 *  @return as list(). */
int inventory_read(struct fs *repo, const struct inventory_options *options,
                   struct inventory *inventory_out);
void inventory_fini(struct inventory *inventory);

/** Append an item with copies of the entry's texts; inventory_sort() follows.
 *  @return NULL without memory. */
struct item *inventory_add(struct inventory *inventory,
                           const struct fs_entry *entry);
void inventory_sort(struct inventory *inventory);
void inventory_drop_excluded(struct inventory *inventory);

/** Compare pointers to items by mtime, and then by key, for qsort(3). */
int inventory_by_age(const void *a_p, const void *b_p);

/** @return 0 or -ENOMEM. */
int inventory_copy(const struct inventory *inventory,
                   struct inventory *copy_out);

/** Give a link another target, if there is memory for that. */
void inventory_set_text(struct item *item, const char *text);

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

/** The index (see item.parent) of a key's directory; SIZE_MAX: not listed. */
size_t inventory_directory_of(const struct inventory *inventory,
                              const char *key);

/** The number of names in a directory, which is given as item.parent. */
size_t inventory_count_in(const struct inventory *inventory, size_t directory);

#endif
