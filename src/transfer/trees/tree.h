/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The copying of files and of directories with all that is below them, into,
 * out of or within the cluster. One thread walks the source and makes the
 * directories; a pool of threads, each with a session, copies the files.
 *
 * Units    bytes.
 * Threads  the caller's, and those of the pool, which end with tree_close().
 * Failure  said on stderr; what cannot be copied is left out, the rest goes on.
 */
#ifndef CAPSTAN_TRANSFER_TREES_TREE_H
#define CAPSTAN_TRANSFER_TREES_TREE_H

#include <stdint.h>

#include "transfer/fs/side.h"
#include "console/progress.h"
#include "console/tool.h"

struct tree_options {
    struct tool_place place;
    bool is_from_remote;
    bool is_to_remote;
    bool is_recursive;
    bool is_followed; /* symbolic links on the way too, not only operands */
    bool is_kept;     /* mode, times and owner as they are */
    bool is_archive;  /* with is_kept: hard links and extended attributes too */
    bool is_careful;  /* what is there already is left alone */
    bool is_merging;  /* several sources may lead to one name */
    bool is_linked;   /* files are sealed and linked instead: a clone */
    bool is_read_only; /* with is_kept: directories lose write permission */
    uint64_t stripe_size;
    uint64_t width;
    uint64_t jobs; /* files at once; 0: 4, or 1 if not recursive */
};

struct tree;

/** @param wish  borrowed until tree_close(). @return TOOL_OK, TOOL_FAILED,
 *  TOOL_USAGE. */
int tree_open(const struct tree_options *wish, struct tree **tree_out);

/** Copy what is at `from` so that it is at `to`. With is_merging, it is left
 *  out if an earlier call has had that `to`, unless both are directories.
 *  With is_linked it is called once, and both paths begin with a slash. */
void tree_copy(struct tree *tree, const char *from, const char *to);

/** Is this path a directory, on the side that is copied to? @return 0, also where
 *  there is nothing, or -1 (it cannot be told; said on stderr). */
int tree_look(struct tree *tree, const char *to, bool *is_directory_out);

/** Wait for all, free. @return 0, -ETIMEDOUT (a clone has ended at its first
 *  timeout), or -1: something was not copied. */
int tree_close(struct tree **tree_p);

#endif
