/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tells whether two paths lead to one file, also if one is a path in the
 * cluster and the other a path on a mount of that cluster.
 *
 * Units    none.
 * Threads  as the sides.
 * Failure  none: a path that cannot be examined is the same as no other.
 */
#ifndef CAPSTAN_TRANSFER_FS_IDENTITY_H
#define CAPSTAN_TRANSFER_FS_IDENTITY_H

#include "transfer/fs/side.h"

/** Compare two entries by their stats. Costs nothing if the numbers differ. */
bool identity_is_same(const struct side_entry *a, const struct side_entry *b);

/** True if `path` leads to the file of `entry`, also by symbolic links. */
bool identity_leads_to(const struct side *side, const char *path,
                       const struct side_entry *entry);

/** The same for a symbolic link. In the cluster, an absolute one is also read
 *  as programs on a mount read it: from the root of this machine. */
bool identity_link_leads_to(const struct side *side, const char *path,
                            const struct side_entry *entry);

/** True if `path` is this directory, or lies below it. Its last name need not
 *  exist. */
bool identity_is_inside(const struct side *side, const char *path,
                        const struct side_entry *directory);

#endif
