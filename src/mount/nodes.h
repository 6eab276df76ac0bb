/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The numbers by which the kernel knows inodes. A node is its inode's number,
 * except in two cases, where the inode gets an *alias*:
 *
 * - The kernel has a directory under one parent, and finds it under another, where
 *   another client has moved it. Linux would have to move its entry. It gives
 *   ESTALE instead while any rename between directories is under way on the mount,
 *   the caller's own included. Working directories are moved later (moves.h).
 *
 * - A thread finds one node under two names, by two lookups in a row. That may be
 *   rename(2), which Linux would end with success without asking the mount,
 *   though another client may just have made this very rename.
 *
 * The alias of a file can be neither opened nor truncated, since pages, their size and
 * locks belong to one node.
 *
 * The kernel may *keep* the name of a directory for a moment, so that a path does not cost
 * a request for each part. It lets every user through a kept name, with O_PATH without any
 * request. So only names in *open* directories are kept: all users of the mount may search
 * those. The mount has a lease on such a name, so nobody renames it meanwhile. A request
 * for one that was removed gets ESTALE, and the kernel walks the path anew.
 *
 * A directory is *private* while only one ordinary user has been given its node, and no kept
 * name or ".." leads anybody else to it. If that user owns it, its subdirectories are kept too.
 * So a path through several closed directories costs one request. A second user gets the node
 * only when those loans are over.
 *
 * Units    seconds.
 * Threads  any.
 * Failure  only nodes_get() can fail. A directory that is not known is not open.
 */
#ifndef CAPSTAN_MOUNT_NODES_H
#define CAPSTAN_MOUNT_NODES_H

#include <limits.h>
#include <stdint.h>
#include <sys/types.h>

#include <capstan/namespace.h>

#include "mount/records.h"

#define KEEP_SEC 0.1

struct nodes;

/* A name as the kernel gives it. */
struct node_name {
    uint64_t parent; /* a node */
    const char *text;
};

/** @param uid  the mount's only user; 0: everybody may use it.
 *  @return NULL without memory. */
struct nodes *nodes_create(uint32_t uid);

/** Keep the aliases in records from now on, and take over those that are there.
 *  @param last_alias  borrowed. @return 0 or -ENOMEM. */
int nodes_keep_aliases(struct nodes *nodes, struct records_place place,
                       uint64_t *last_alias);

/**
 * Choose the node for an inode that a thread has found or made, and count the
 * kernel's reference to it.
 *
 * @return 0 or -ENOMEM.
 */
int nodes_get(struct nodes *nodes, pid_t thread, const struct node_name *name,
              const struct capstan_stat *stat, uint64_t *node_out);

/** Drop references that the kernel has forgotten. */
void nodes_put(struct nodes *nodes, uint64_t node, uint64_t count);

/** Return a node's inode. */
uint64_t nodes_ino(struct nodes *nodes, uint64_t node);

/** Note that a program may work in a directory, or below it.
 *  @return the node under which the kernel has it; 0 for the root and other types. */
uint64_t nodes_enter(struct nodes *nodes, uint64_t node);

/** Let one thread's lookups find a directory's node under any parent. 0 ends that. */
void nodes_follow(struct nodes *nodes, pid_t thread, uint64_t node);

/** Note that a thread has made a request other than a lookup. */
void nodes_end_lookups(struct nodes *nodes, pid_t thread);

/**
 * Return the directory that the kernel has under a name that is to be removed or
 * replaced. The kernel will take it for dead, so no other inode should go instead.
 *
 * @return 0 if there is none, or if nodes_refuse() has just sent the thread to
 *         look again: Linux would pass a second ESTALE on to the program.
 */
uint64_t nodes_victim(struct nodes *nodes, pid_t thread,
                      const struct node_name *name);

/** Note that a thread gets ESTALE, because its victim is no longer there. */
void nodes_refuse(struct nodes *nodes, pid_t thread);

/** Note that a lookup has timed out. If the kernel had an entry, it asks once more. */
void nodes_time_out(struct nodes *nodes, pid_t thread,
                    const struct node_name *name);

/** True if this lookup is that repetition, which should not wait a second time. */
bool nodes_take_timeout(struct nodes *nodes, pid_t thread,
                        const struct node_name *name);

/** Note that a lookup has found no such name. */
void nodes_miss(struct nodes *nodes, const struct node_name *name);

/** Follow a rename through this mount, by which the kernel moves its entries.
 *  @return the nanoseconds for which its answer must wait, as nodes_give(). */
uint64_t nodes_rename(struct nodes *nodes, const struct node_name *from,
                      const struct node_name *to, bool is_exchange);

/** Follow an rmdir through this mount. The kernel takes that node for dead. */
void nodes_remove(struct nodes *nodes, const struct node_name *name);

/** Get the last attributes of a directory that this mount has removed, for the programs
 *  that are still in it. @return false for other nodes. */
bool nodes_removed(struct nodes *nodes, uint64_t node,
                   struct capstan_stat *stat_out);

/** Get the name under which a directory was last found. @return its parent, or 0. */
uint64_t nodes_name_of(struct nodes *nodes, uint64_t node,
                       char name_out[NAME_MAX + 1]);

/** True if a lookup in a removed directory should make the kernel walk the path anew.
 *  A thread that keeps coming back is in that directory, and finds no such name. */
bool nodes_is_stale(struct nodes *nodes, pid_t thread, uint64_t node);

/** True if a directory's attributes were seen within the last second. */
bool nodes_knows(struct nodes *nodes, uint64_t node);

/** Note a directory's attributes. @return the nanoseconds for which the kernel may still
 *  keep names in it, though it is not open. */
uint64_t nodes_see(struct nodes *nodes, const struct capstan_stat *stat);

/** Note that a user has a node, or is about to get it.
 *  @return the nanoseconds for which the kernel may keep names that were another's alone. */
uint64_t nodes_give(struct nodes *nodes, uint64_t node, uint32_t uid);

/** Make no directory private, since an earlier daemon has given nodes out. */
void nodes_inherit(struct nodes *nodes);

/** True if the kernel may keep the name of `child` in a directory for `sec`. */
bool nodes_lend(struct nodes *nodes, uint64_t node, uint64_t child, double sec);

#endif
