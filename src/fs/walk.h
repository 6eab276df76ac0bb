/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A walk over a tree of the cluster or of this machine: every entry once, among
 * the others of its directory; and, if wanted, a directory before and after
 * what is in it. Unless they are sorted, entries are passed on as they are
 * read, so a directory of millions costs no memory for its files.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  said on stderr; the walk goes on and tells of it at its end.
 */
#ifndef CAPSTAN_TOOLS_WALK_H
#define CAPSTAN_TOOLS_WALK_H

#include <stdbool.h>

#include <capstan/namespace.h>

struct walk_entry {
    const char *path; /* below the walk's top, which begins it */
    const char *name;
    unsigned depth; /* 0: the top */
    const struct capstan_stat *stat;
    bool is_incomplete; /* told to leave(): something in it was not read */
    bool is_partial;    /* the stat has only ino and type for sure */
    bool is_followed;   /* there is a symbolic link on its way from the top */
    size_t count;       /* told to enter() of a sorted walk: the names in it */
};

/** @return 0, or < 0: this directory is not entered (of a file: no matter). */
typedef int walk_fn(void *ctx, const struct walk_entry *entry);

struct walk {
    struct capstan_session *session; /* NULL: on this machine */
    unsigned depth_max;              /* entries below are not looked at */
    bool is_whole_needed; /* sizes and times of striped files are asked for */
    bool skips_sizes;     /* the stat of any file may be partial */
    bool may_miss;        /* what does not exist, or no more, is no error */
    bool is_following;    /* a symbolic link stands for what it leads to */
    bool is_sorted;       /* a directory is read whole before enter() */
    walk_fn *found; /* an entry; all of a directory before any is entered */
    walk_fn *enter; /* a directory, now; may be NULL */
    walk_fn *leave; /* may be NULL */
    /** Instead of saying that a path cannot be read; may be NULL.
     *  @param code  -ELOOP also for a link to a directory above it; -ENOLINK
     * for one that leads nowhere. */
    void (*failed)(void *ctx, const char *path, int code);
    /** Ends the walk, as a signal does; may be NULL. */
    bool (*is_stopped)(void *ctx);
    void *ctx;
};

/** Walk. A top that is a symbolic link is followed if it ends in a slash.
 *  @return 0, or -1 if something could not be read. */
int walk_tree(const struct walk *walk, const char *top);

/** The same for a top whose stat is known. */
int walk_from(const struct walk *walk, const char *top,
              const struct capstan_stat *stat_buf);

/** Does a symbolic link lead out of the tree, by its text alone?
 *  @param key  its path below the top. */
bool walk_link_leaves(const char *key, const char *text);

#endif
