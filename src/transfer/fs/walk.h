/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Walks a tree of the cluster or of this machine. Each entry is reported once,
 * together with the others of its directory; optionally a directory is also
 * reported before and after its contents. Unless they are sorted, entries are
 * passed on as they are read, so a directory of millions costs no memory for
 * its files.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  printed on stderr; the walk goes on, and returns -1 at its end.
 */
#ifndef CAPSTAN_TRANSFER_FS_WALK_H
#define CAPSTAN_TRANSFER_FS_WALK_H

#include <capstan/namespace.h>

struct walk_entry {
    const char *path; /* begins with the walk's top */
    const char *name;
    unsigned depth; /* 0: the top */
    const struct capstan_stat *stat;
    bool is_incomplete; /* for leave(): a part of it was not read */
    bool is_partial;    /* only the stat's ino and type are valid */
    bool is_followed;   /* reached through a symbolic link */
    size_t count;       /* for enter() of a sorted walk: its number of names */
};

/** Called for an entry.
 *  @return 0, or < 0 to skip this directory (ignored for a file). */
typedef int walk_fn(void *ctx, const struct walk_entry *entry);

struct walk {
    struct capstan_session *session; /* NULL: on this machine */
    unsigned depth_max;              /* entries below are not looked at */
    bool is_whole_needed; /* get sizes and times of striped files too */
    bool stats_subdirs;   /* a listing has old times of directories */
    bool skips_sizes;     /* the stat of any file may be partial */
    bool may_miss;        /* a missing or vanished path is no error */
    bool is_following;    /* follow symbolic links */
    bool is_sorted;       /* a directory is read whole before enter() */
    walk_fn *found; /* an entry; all of a directory before any is entered */
    walk_fn *enter; /* before a directory's contents; may be NULL */
    walk_fn *leave; /* after them; may be NULL */
    /** Called for an unreadable path, instead of printing an error; may be
     *  NULL.
     *  @param code  -ELOOP also for a link to a directory above it; -ENOLINK
     *  for a dangling link. */
    void (*failed)(void *ctx, const char *path, int code);
    /** True ends the walk, as a signal does; may be NULL. */
    bool (*is_stopped)(void *ctx);
    void *ctx;
};

/** Walk a tree. A top that is a symbolic link is followed if it ends in a
 *  slash.
 *  @return 0, or -1 if something could not be read. */
int walk_tree(const struct walk *walk, const char *top);

/** The same for a top whose stat is known. */
int walk_from(const struct walk *walk, const char *top,
              const struct capstan_stat *stat_buf);

/** True if a symbolic link leads out of the tree, judged by its text alone.
 *  @param key  its path below the top. */
bool walk_link_leaves(const char *key, const char *text);

#endif
