/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Removes a program file's privileges when a user other than user 0 writes it:
 * its setuid and setgid bits, and its capabilities.
 *
 * The kernel does none of that for a write that bypasses the page cache. For
 * other writes it may send a change of mode in the name of the writer, who need
 * not be the owner.
 *
 * Threads  any worker.
 * Failure  none: the next write tries again.
 */
#ifndef CAPSTAN_MOUNT_SET_ID_H
#define CAPSTAN_MOUNT_SET_ID_H

#include "mount/fs.h"

#define XATTR_CAPS "security.capability"

struct open_file;

/**
 * Remove an open file's privileges, before the caller changes its bytes. This
 * changes the identity of the thread's session.
 */
void set_id_drop(fuse_req_t req, struct open_file *file);

/** True if a new mode only lacks the bits that the caller's write would clear.
 *  @param is_open  the change comes through a file that is open for writing. */
bool set_id_is_dropped_by(fuse_req_t req, uint64_t ino, uint32_t mode,
                          bool is_open);

#endif
