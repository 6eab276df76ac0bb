/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Extended attributes that Capstan's own programs keep with files. Servers store
 * them as any other. Mount and preload library do not list them, so that cp(1)
 * and tar(1) do not carry them away.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_OWN_XATTRS_H
#define CAPSTAN_BASE_OWN_XATTRS_H

#include <stddef.h>
#include <string.h>

#define OWN_XATTR "user.capstan."

/* Marks a file that a program has emptied, or with CAPSTAN_ANNOUNCE made, and not
 * yet closed. It has no value, unless a mount has seen a signal end that program, or
 * any writer has closed the file with a gap (base/write_gap.h). */
#define OWN_XATTR_WRITING OWN_XATTR "writing"
#define OWN_XATTR_KILLED "killed"

/* "SIZE MTIME VERSION\nREPOSITORY/KEY" of the imported file that this one has
 * replaced. */
#define OWN_XATTR_IMPORTED OWN_XATTR "imported"

/* A prefix, followed by 16 hex digits: see repository/sync/record.h. */
#define OWN_XATTR_SYNC OWN_XATTR "sync."

/*
 * Prefixed to the value of the two attributes above when the file is replaced
 * or its time is set: size and time then prove nothing.
 */
#define OWN_XATTR_TOUCHED ' '

/*
 * Asking a mount for this attribute drops its cache of the file. It is never
 * stored.
 */
#define OWN_XATTR_REFRESH OWN_XATTR "refresh"

/*
 * Any file of a mount has these two, which are never stored. Linux checks no rights
 * for this prefix, so they work without servers. The first is read as an array of
 * struct capstan_activity, and the second is set to the name of a level.
 */
#define MOUNT_XATTR_REQUESTS "system.capstan.requests"
#define MOUNT_XATTR_LOG "system.capstan.log"

/** Remove these attributes from a list of names. @return its new length. */
static inline size_t own_xattrs_hide(char *names, size_t length)
{
    size_t kept = 0;

    for (size_t at = 0, size; at < length; at += size) {
        size = strnlen(names + at, length - at - 1) + 1;
        if (size > strlen(OWN_XATTR) &&
            memcmp(names + at, OWN_XATTR, strlen(OWN_XATTR)) == 0)
            continue;
        memmove(names + kept, names + at, size);
        kept += size;
    }
    return kept;
}

#endif
