/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The trash: names that were removed, or replaced by a rename, stay for a time
 * and can be restored.
 *
 * A user sees the removed names of a directory that they may read, search, and
 * either write or own; in a sticky directory only those that they could remove.
 * A removed directory keeps the rights that it had.
 *
 * Units    bytes; times in nanoseconds since 1970.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_TRASH_H
#define CAPSTAN_TRASH_H

#include <capstan/namespace.h>

#ifdef __cplusplus
extern "C" {
#endif

/**
 * Set how long all targets keep removed names, also those that they have
 * already. 0 turns the trash off, and leaves what it holds until that expires.
 * @return 0, -EPERM (not an administrator), -EINVAL (over 100 years).
 */
int capstan_trash_set(struct capstan_session *session, uint64_t seconds);

/** Read that setting from the first target. */
int capstan_trash_get(struct capstan_session *session, uint64_t *seconds_out);

/** Give the first target's setting to targets that lack it. */
int capstan_trash_resume(struct capstan_session *session);

enum capstan_trash_action {
    CAPSTAN_TRASH_LIST,    /* every version of each name */
    CAPSTAN_TRASH_RESTORE, /* the newest version; no name is ever replaced */
    CAPSTAN_TRASH_PURGE,   /* every version, for good */
};

/* One version of a removed name. Its texts live during the callback. */
struct capstan_trash_entry {
    const char *path;
    const char *new_path; /* where it is restored */
    uint64_t ino;
    enum capstan_type type;
    uint64_t size; /* when listing */
    uint64_t removed_ns;
    uint32_t user; /* who removed it */
    uint32_t owner;
    bool is_replaced; /* by a rename */
    bool is_absent;   /* its bytes are only at its origin */
    int rc; /* 0, or why it was left: -EEXIST, -EACCES, -ESTALE (freed), ... */
};

/** @return false to end the walk with -ECANCELED. */
typedef bool capstan_trash_fn(void *ctx,
                              const struct capstan_trash_entry *entry);

struct capstan_trash_options {
    enum capstan_trash_action action;
    uint64_t since_ns; /* only what was removed later */
    uint64_t ino;      /* not 0: only this file, or this directory's tree */
    const char *to; /* restore into this directory, made if missing; or NULL */
    capstan_trash_fn *each;
    void *ctx;
};

/**
 * List, restore or purge the removed names at and below a path. The path and
 * `to` begin at the root, and no symbolic link in them is followed.
 *
 * Removed directories are made anew. One whose name is in use again is merged
 * into that directory, if this has the same owner and grants no more. A walk
 * that has failed or was killed can be repeated.
 *
 * @return 0, also if entries had an rc; -ENOENT (the path is neither there nor
 *         in the trash), -ELOOP (it leads through a symbolic link), -EINVAL
 *         (".."), -EDQUOT (the caller is at a limit).
 */
int capstan_trash_walk(struct capstan_session *session, const char *path,
                       const struct capstan_trash_options *options);

#ifdef __cplusplus
}
#endif

#endif
