/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Leases on the entries of directories and symbolic links, which clients cache
 * to resolve paths. A change of such an entry waits until the leases of all
 * other holders have ended, and the entry gets no new ones meanwhile.
 *
 * Leases are kept in memory only, so after its start a target takes every entry
 * for leased until the longest lease has passed. The table has a fixed size. A
 * full one makes changes wait longer than they must, by one lease at most.
 *
 * Units    milliseconds.
 * Threads  the names thread, inside the transaction that reads or changes the
 *          entry. A transaction that is taken back needs no undoing here.
 * Failure  only creation can fail.
 */
#ifndef CAPSTAN_SERVER_NAMES_ENTRY_LEASES_H
#define CAPSTAN_SERVER_NAMES_ENTRY_LEASES_H

#include "base/clock.h"
#include "meta/names.h"
#include "proto/parts.h"

#include <stdint.h>

struct entry_leases;

/* An entry as the inode that it stands for, and the client that asks. */
struct entry_binding {
    const struct name *name;
    uint64_t ino;
    uint64_t holder; /* 0: not known, so different from every holder */
};

/** True if clients cache entries of this type. */
static inline bool entry_is_leased(enum inode_type type)
{
    return type == INODE_DIR || type == INODE_SYMLINK;
}

/**
 * Create the table of a target that begins to serve.
 * @param has_former  it may have given leases before.
 * @return NULL: no memory.
 */
struct entry_leases *entry_leases_create(const struct clock *clock,
                                         bool has_former);

/** Free *leases_p and set it to NULL. A NULL *leases_p is allowed. */
void entry_leases_destroy(struct entry_leases **leases_p);

/** Grant a lease from now on. @return false if a change waits for the entry. */
bool entry_leases_grant(struct entry_leases *leases,
                        const struct entry_binding *binding, unsigned ms);

/** Grant the longest lease on the new name of a rename, if entries of its type
 *  have leases. A mount's kernel moves its cached entry there. */
void entry_leases_carry(struct entry_leases *leases,
                        const struct entry_binding *binding,
                        enum inode_type type);

/** Note a lease that a mount has given to its kernel under a grant.
 *  @param key  as grant_entry_key(). */
void entry_leases_add(struct entry_leases *leases, uint64_t key,
                      uint64_t holder, unsigned ms);

/** Return when the leases on a key end, except those of the holder `but`. */
uint64_t entry_leases_end(struct entry_leases *leases, uint64_t key,
                          uint64_t but);

/** Fill in the leases on an entry that moves to another target. */
void entry_leases_tell(struct entry_leases *leases, const struct name *name,
                       struct proto_moved *entry_inout);

/**
 * Stop granting leases on an entry that is to change, for long enough that a
 * repeated request finds them ended. The caller first revokes the directory's
 * grants, by names_announce(), for mounts lend leases under those.
 *
 * @return 0 if no other holder has one, else -ERR_BUSY.
 */
int entry_leases_recall(struct entry_leases *leases,
                        const struct entry_binding *binding);

#endif
