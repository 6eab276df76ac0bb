/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A directory, read whole and sorted by name: see side_list().
 *
 * Units    bytes.
 * Threads  one.
 * Failure  said on stderr; outputs are set on success only.
 */
#ifndef CAPSTAN_TRANSFER_FS_LISTING_H
#define CAPSTAN_TRANSFER_FS_LISTING_H

#include <stddef.h>

#include <capstan/namespace.h>

struct listing_entry {
    char *name;
    struct capstan_stat stat;
    bool has_size;
    bool is_followed; /* the walk's */
};

struct listing {
    struct listing_entry *entries;
    size_t count, room;
};

void listing_fini(struct listing *listing);

/** Append, then sort by name. @return 0 or -ENOMEM, not said. */
int listing_add(struct listing *listing, const struct capstan_dirent *dirent);
void listing_sort(struct listing *listing);

/** "dir/name", with one slash between. @return owned, or NULL (said). */
char *listing_join(const char *directory, const char *name);

/** The last name of a path, trailing slashes left out; "" for "/".
 *  @return owned, or NULL (said). */
char *listing_basename(const char *path);

#endif
