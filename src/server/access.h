/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Access control: checks every request of an ordinary user, and adds passes
 * (signed access tokens, auth/pass.h) to the answers, which the client presents
 * at other targets.
 *
 * Callers that may act for others (root, the servers' user, admins, everybody
 * in a cluster without authentication) bypass it. The identity that they state
 * is checked at the inode's home.
 *
 * Threads  the target's reactor.
 * Failure  a refusal has a code for the caller, and a text.
 */
#ifndef CAPSTAN_SERVER_ACCESS_H
#define CAPSTAN_SERVER_ACCESS_H

#include "server/server.h"

struct access;

/**
 * Create a target's access control.
 * @param secret  the cluster's, from which the signing key is derived.
 * @param admit   gets each request again for which access_admit() has asked a home.
 * @return 0 or -ENOMEM.
 */
int access_create(struct srv_target *target, const struct auth_secret *secret,
                  op_fn *admit, struct access **access_out);
void access_destroy(struct access **access_p);

/**
 * Check that the caller may make this request. If so, overwrite the credentials
 * in its body, and the owner of what it creates, with the caller's identity.
 *
 * @param text  PROTO_TEXT_MAX bytes; set when refused.
 * @return 0, -EPERM (not for this caller at all), -EACCES (no right to the
 *         inode), or -EINPROGRESS (a directory's home is asked: the request has
 *         been taken over).
 */
int access_admit(struct access *access, struct rpc_request *request,
                 char *text);

/** The CRED_* bits that a LOOKUP or GETATTR needs: inline bytes are a read. */
static inline unsigned access_asked(unsigned may, uint32_t want)
{
    return want != 0 ? may | CRED_READ : may;
}

/**
 * True if the caller of an admitted listing may search the directory, and so
 * see more of its entries than names, numbers and types.
 */
static inline bool access_may_search(const struct rpc_request *request)
{
    return request->caller == NULL || (request->judged_rights & PASS_EXEC);
}

/** Keep the caller's rights to a directory of this target, until a lease ends. */
void access_learn(struct access *access, const struct rpc_request *request,
                  const struct inode *dir, uint64_t until_ns);

/** Issue the passes for a reply, as rpc_config.issue; ctx is the target. */
rpc_issue_fn access_issue;

#endif
