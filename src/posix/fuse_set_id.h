/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A write by anybody but user 0 takes a program's privileges away: its setuid
 * and setgid bits, and its capabilities.
 *
 * The kernel does nothing of that for a write past the page cache. For others
 * it may send a change of mode in the writer's name, who need not be the owner.
 *
 * Threads  any of the crew's.
 * Failure  none: the next write tries again.
 */
#ifndef CAPSTAN_POSIX_FUSE_SET_ID_H
#define CAPSTAN_POSIX_FUSE_SET_ID_H

#include "posix/fuse_fs.h"

#define XATTR_CAPS "security.capability"

struct open_file;

/** Before the caller changes the bytes of an open file. This changes the
 *  identity of the thread's session. */
void set_id_drop(fuse_req_t req, struct open_file *file);

/** True if a new mode only lacks the bits that the caller's write would clear.
 *  @param is_open  the change comes through a file that is open for writing. */
bool set_id_is_dropped_by(fuse_req_t req, uint64_t ino, uint32_t mode,
                          bool is_open);

#endif
