/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The hard links of `cp -a`. The first name of a file is copied. Its other names
 * wait until that copy is done, and then become links to it.
 *
 * Units    none.
 * Threads  the walk's.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_TRANSFER_TREES_HARD_LINKS_H
#define CAPSTAN_TRANSFER_TREES_HARD_LINKS_H

#include "transfer/fs/side.h"

/* A file of the source that may have several names. */
struct linked_file {
    uint64_t ino, device;
    char *copy;     /* the path of its copy; NULL: none was begun */
    bool is_copied; /* set by the job that has made the copy */
};

/* A name that waits for the copy of its file. */
struct waiting_name {
    struct linked_file *file;
    char *from, *to;
    struct capstan_stat stat;
};

/* Begins as zeros. */
struct hard_links {
    void *files; /* for tsearch(3) */
    struct waiting_name *waiting;
    size_t count, room;
};

void hard_links_fini(struct hard_links *links);

/** Find a file, or add it. @return borrowed; NULL without memory. */
struct linked_file *hard_links_find(struct hard_links *links,
                                    const struct capstan_stat *st);

/** Note where a file is copied to from now on. @return 0 or -ENOMEM. */
int hard_links_begin(struct linked_file *file, const char *to);

/** Let a name wait; its paths are copied. @return 0 or -ENOMEM. */
int hard_links_wait(struct hard_links *links, struct linked_file *file,
                    const struct side_entry *source, const char *to);

/** Forget the names that wait. */
void hard_links_clear(struct hard_links *links);

/** True if `path` has the type, size and mtime of the source.
 *  @param slack_ns  how much earlier its mtime may be. */
bool hard_links_is_copy(const struct side *side, const char *path,
                        const struct capstan_stat *source, int64_t slack_ns);

/** Give the copy of its file this name too. Replaces what has the name, but no
 *  directory; a regular file replaces no symbolic link to one either.
 *  @return 0, or a negative code for side_fail(). */
int hard_links_make(const struct side *side, const struct waiting_name *name);

#endif
