/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the paths of files by their inode numbers, for reports of damage. No
 * record leads from an inode to its names, so this walks the cluster's tree.
 *
 * Units    nanoseconds.
 * Threads  one.
 * Failure  a directory that cannot be read is passed over in silence.
 */
#ifndef CAPSTAN_TOOLS_COMMANDS_FIND_PATHS_H
#define CAPSTAN_TOOLS_COMMANDS_FIND_PATHS_H

#include <stddef.h>
#include <stdint.h>

#include <capstan/session.h>

struct found_path {
    uint64_t ino;
    char *path; /* NULL until it is found; the caller frees it */
};

/** Sort the files by number, and walk until each has a path, or for `most_ns`.
 *  A number may occur more than once. */
void find_paths(struct capstan_session *session, struct found_path *files,
                size_t count, uint64_t most_ns);

/** Return the path that find_paths() has found for a number, or NULL. */
const char *found_path_of(const struct found_path *files, size_t count,
                          uint64_t ino);

/** Free the paths, and the array. */
void found_paths_free(struct found_path *files, size_t count);

#endif
