/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * ACLs at a client: what a new inode inherits, and the two attributes.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  as public; the text is set.
 */
#ifndef CAPSTAN_CLIENT_ACL_H
#define CAPSTAN_CLIENT_ACL_H

#include "base/acl.h"
#include "client/session/call.h"

/* What the request for a new inode carries. It must outlive the call. */
struct cli_new {
    uint32_t mode, uid, gid;
    uint32_t acl_len; /* 0: the directory has no default ACL */
    uint8_t acl[ACL_BYTES_MAX];
};

/**
 * Work out what a new inode gets from the session and its directory. The umask
 * counts only without a default ACL.
 *
 * @param dir   as cli_may_insert() has just returned it.
 * @param mode  as cli_mode() returns it.
 * @return 0 or -ENOMEM.
 */
int cli_inherit(struct capstan_session *session, const struct inode *dir,
                enum inode_type type, uint32_t mode, struct cli_new *new_out);

static inline struct proto_bytes cli_new_acl(const struct cli_new *made)
{
    return (struct proto_bytes){made->acl, made->acl_len};
}

/**
 * Read an ACL, with its inode, and so from a mount's cache where possible.
 * @return its length, -ENODATA, -EOPNOTSUPP, or as cli_getattr().
 */
int cli_acl_get(struct capstan_session *session, uint64_t ino,
                enum acl_kind kind, uint8_t bytes_out[ACL_BYTES_MAX]);

/** Add CAPSTAN_MODE_RESTRICTED for a mount. `stat` may be NULL. */
void cli_stat_restrict(const struct capstan_session *session,
                       const struct inode *inode, struct capstan_stat *stat);

#endif
