/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * May this caller ask this? The one gate that requests of ordinary users pass;
 * and the passes that they get with answers, to show at other targets.
 *
 * Whoever may act for others (root, the servers' user, admins, everybody in a
 * cluster without authentication) goes by: what they state is judged as before,
 * where the inode is kept.
 *
 * Threads  the target's reactor.
 * Failure  a refusal has a code for the caller, and a text.
 */
#ifndef CAPSTAN_SERVER_ACCESS_H
#define CAPSTAN_SERVER_ACCESS_H

#include "server/server.h"

struct access;

/** @param secret  the cluster's, from which the key that signs comes.
 *  @return 0 or -ENOMEM. */
int access_create(const struct srv_target *target,
                  const struct auth_secret *secret, struct access **access_out);
void access_destroy(struct access **access_p);

/**
 * Judge a request. If it may be served, whom it acts for and who will own what
 * it makes is set in its body to who the caller is.
 *
 * @param text  PROTO_TEXT_MAX bytes; set when refused.
 * @return 0, -EPERM (not for this caller at all), -EACCES (no right to the
 * inode).
 */
int access_admit(struct access *access, struct rpc_request *request,
                 char *text);

/** The CRED_* bits that a LOOKUP or GETATTR needs: inline bytes are a read. */
static inline unsigned access_asked(unsigned may, uint32_t want)
{
    return want != 0 ? may | CRED_READ : may;
}

/** May the caller of an admitted request see more of a directory's entries than
 *  names, numbers and types? */
bool access_may_search(const struct access *access,
                       const struct rpc_request *request, uint64_t dir);

/** rpc_config.issue; ctx is the target. */
rpc_issue_fn access_issue;

#endif
