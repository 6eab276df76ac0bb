/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The last of a device's space and inodes, kept for the names.
 *
 * A target that data had filled to the last byte, or the last file, could write
 * no name either: the name store closes when its log finds no room, and does
 * not open before there is some. Then nothing could be removed, and nothing
 * read. So data and new names are refused with -ENOSPC while little is left,
 * and only removing and changing go on.
 *
 * A copy of the target never refuses what this one takes: it keeps no reserve,
 * and data are refused here while a copy in sync has little left.
 *
 * A directory that somebody removed under its server keeps nothing any more:
 * what would change it is refused with -EIO.
 *
 * Units    bytes, nanoseconds.
 * Threads  space_take() on the reactor; space_is_low() anywhere.
 * Failure  a file system that does not tell its space has room.
 */
#ifndef CAPSTAN_SERVER_SPACE_H
#define CAPSTAN_SERVER_SPACE_H

#include <errno.h>
#include <stdatomic.h>
#include <stdint.h>

#define SPACE_RESERVE ((uint64_t)64 << 20)   /* or a third of a small device */
#define SPACE_INODES 4096u                   /* likewise */
#define SPACE_LOOK_BYTES ((uint64_t)4 << 20) /* taken between two looks */
#define SPACE_LOOK_NS (100000000ull)         /* and how old a look may be */

struct obj_store;

struct space {
    int fd; /* of a file in the target's directory; borrowed. -1: there is
               always room */
    struct obj_store *copies; /* tells the least that any copy has left; NULL:
                                 there is no other */
    uint64_t taken;
    uint64_t look_ns; /* when to look again; 0: at once */
    atomic_bool is_low;
    atomic_bool is_spent; /* half of the reserve is; then is_low too */
    atomic_bool is_gone;  /* the directory was removed; then both too */
};

void space_init(struct space *space, int fd);

/** May this many bytes be written? Looks at the device now and then. */
bool space_take(struct space *space, uint64_t bytes, uint64_t now_ns);

/** True if somebody has removed the target's directory. It asks the kernel. */
bool space_is_removed(const struct space *space);

/** How much of the device is to be left: what space_take() goes by. */
uint64_t space_reserve(const struct space *space);

/** Return the bytes that can be written while a `part`-th of the device, but at
 *  most `most` bytes, stay free beside the reserve. It asks the kernel. */
uint64_t space_spare(const struct space *space, unsigned part, uint64_t most);

/** The inodes of the file system; 0 if it has no limit, or does not tell. */
void space_inodes(const struct space *space, uint64_t *total_out,
                  uint64_t *free_out);

/** The code with which to refuse when there is none. */
static inline int space_code(const struct space *space)
{
    return atomic_load_explicit(&space->is_gone, memory_order_relaxed)
               ? -EIO
               : -ENOSPC;
}

/** What the last look saw. */
static inline bool space_is_low(const struct space *space)
{
    return atomic_load_explicit(&space->is_low, memory_order_relaxed);
}

static inline bool space_is_spent(const struct space *space)
{
    return atomic_load_explicit(&space->is_spent, memory_order_relaxed);
}

#endif
