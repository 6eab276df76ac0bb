/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets ".." and getcwd(3) follow a working directory that another client has moved.
 *
 * Linux answers both from its own tree, and moves an entry only when a lookup finds that
 * node elsewhere. So a thread compares the parents of working directories with the
 * servers' each second, and looks a moved one up under its new path.
 *
 * Units    none.
 * Threads  any worker. The lock of the pages' table guards the entries.
 * Failure  the directory keeps its old parent.
 */
#ifndef CAPSTAN_MOUNT_MOVES_H
#define CAPSTAN_MOUNT_MOVES_H

#include <stdint.h>
#include <sys/types.h>

#define MOVES_MAX 64u /* directories; a new one replaces the oldest */

struct fuse_fs;

struct moves {
    struct visit {
        uint64_t node; /* 0: the entry is free */
        pid_t thread;  /* the entry ends with it */
    } visits[MOVES_MAX];
    unsigned next;
    bool is_running;
};

/** Note a node that a thread may be about to enter by chdir(2). */
void moves_note(struct fuse_fs *fs, pid_t thread, uint64_t node);

#endif
