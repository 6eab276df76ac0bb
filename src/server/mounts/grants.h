/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The grants that a target has given to mounts (proto/grants.h).
 *
 * A mount answers from its cache while it has both the grant and this target's
 * lease. A grant does not expire. A change *revokes* the grants of its key: each
 * holder's revocations are numbered, and the change waits until the holder has
 * confirmed that number, or until the lease that it then had is over.
 *
 * The table is in memory. So a target that begins to serve holds all changes back
 * for one lease, unless its names say that no mount can hold one (meta/names_upkeep.h).
 * A full table revokes its oldest keys.
 *
 * Units    nanoseconds.
 * Threads  the reactor and the names thread; one mutex guards the table.
 * Failure  without memory or room no grant is given.
 */
#ifndef CAPSTAN_SERVER_MOUNTS_GRANTS_H
#define CAPSTAN_SERVER_MOUNTS_GRANTS_H

#include "proto/grants.h"
#include "rpc/rpc.h"
#include "server/mounts/read_leases.h"

#define GRANT_HOLDERS_MAX 16384u

struct grants;

struct grants_config {
    const struct clock *clock;
    uint64_t seed;       /* differs at each start of the target */
    unsigned grants_max; /* pairs of key and holder */
    bool
        has_former; /* an earlier server of this target may have given leases */
    bool has_served; /* one may have given those of read_leases.h */
    bool is_audited; /* for tests: assert all invariants before each step */
};

/** @return NULL without memory. */
struct grants *grants_create(const struct grants_config *config);

/** Free *grants_p and set it to NULL. A NULL *grants_p is allowed. */
void grants_destroy(struct grants **grants_p);

/**
 * Begin to serve a GRANT_READ: renew the caller's lease, grant the subject if that
 * is allowed, and note both in request->grant. GETATTR needs grants_add_found().
 */
void grants_begin_read(struct grants *grants, struct rpc_request *request,
                       const struct proto_req_grant_read *read);

/** Grant an inode that such a read has found, in its transaction. @return true if so. */
bool grants_add_found(struct grants *grants, const struct rpc_request *request,
                      const struct inode *inode);

/**
 * Serve a GRANT_CONFIRM; a new holder gets its token.
 * @param keys  room for PROTO_REVOKED_MAX of them; the reply points to it.
 * @return 0, or -ENOSPC if all holders have leases.
 */
int grants_confirm(struct grants *grants, const struct rpc_request *request,
                   uint64_t *keys, struct proto_rep_grant_confirm *rep_out);

/** True if mounts may hold grants. Only grants_confirm() makes it so. */
bool grants_are_active(const struct grants *grants);

/** True if grants_may_change() can say no, for those or for leases of opens. */
bool grants_guard_changes(const struct grants *grants);

/** Make that true, before the transaction begins in which an inode is leased. */
void grants_expect_opens(struct grants *grants);

/** Lease a file to a reader, unless its object is being changed. An inode is leased in
 *  the transaction that has read it. @return true if so. */
bool grants_lease(struct grants *grants, uint64_t ino, enum lease_scope scope,
                  uint64_t client);

/** Count the read leases for which changes have waited. */
uint64_t grants_leases_awaited(const struct grants *grants);

/**
 * Revoke the grants of a subject that is about to change.
 *
 * @param request  that causes the change, or NULL. Its caller keeps its grants of
 *                 the subjects in its scope.
 * @return true if no mount can answer from the old state any more.
 */
bool grants_may_change(struct grants *grants, uint64_t subject,
                       const struct rpc_request *request);

/** As grants_may_change(), for an object. If it may change, its inode gets no grant
 *  until grants_end_write(). */
bool grants_begin_write(struct grants *grants, uint64_t ino,
                        const struct rpc_request *request);
void grants_end_write(struct grants *grants, uint64_t ino);

/** True if no revocation of a subject's key is awaited. */
bool grants_are_settled(struct grants *grants, uint64_t subject);

/** Return the client of a mount whose confirmation is awaited for a subject, or 0. */
uint64_t grants_awaited(struct grants *grants, uint64_t subject);

/**
 * Send RECALL to the holders whose confirmation is awaited. Only the reactor.
 * @return how many were sent.
 */
int grants_send_recalls(struct grants *grants, struct rpc *rpc);

/** When that is due, or a change may have ended to wait; UINT64_MAX: never. */
uint64_t grants_next_timer(const struct grants *grants);

#endif
