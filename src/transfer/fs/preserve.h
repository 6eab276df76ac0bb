/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Gives a copy the attributes of its source, as `cp -p` and `cp -a` do.
 *
 * Units    nanoseconds since the epoch.
 * Threads  as the sides.
 * Failure  a negative code, for side_fail(). Some attributes may be set.
 */
#ifndef CAPSTAN_TRANSFER_FS_PRESERVE_H
#define CAPSTAN_TRANSFER_FS_PRESERVE_H

#include "transfer/fs/file.h"

struct preserve {
    struct side_entry source;
    bool is_archive; /* `cp -a`: the extended attributes too */
};

/**
 * Set owner and group, extended attributes, ACLs, mode and times. Of a symbolic
 * link, its own are set.
 *
 * If owner or group cannot be kept, that is no failure, but the copy may get
 * fewer rights (capstan/rights.h). An extended attribute for which the destination has
 * no support or no room is left out, with a warning on stderr.
 */
int preserve_path(const struct preserve *preserve, const struct side *side,
                  const char *path);

/** The same for a file that is written and still open. Streams and devices are
 *  left as they are. */
int preserve_output(const struct preserve *preserve, const struct output *out);

/** False only if there are surely no extended attributes or ACLs to copy. */
bool preserve_needs_xattrs(const struct preserve *preserve);

#endif
