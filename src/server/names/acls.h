/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Permissions at an inode's home, by its ACL where it has one (base/acl.h). An
 * inode without ACLs costs no read.
 *
 * Units    nanoseconds.
 * Threads  the names thread.
 * Failure  as names.h. A call that leaves half a change marks the task broken.
 */
#ifndef CAPSTAN_SERVER_NAMES_ACLS_H
#define CAPSTAN_SERVER_NAMES_ACLS_H

#include "meta/names_acl.h"
#include "server/names/task.h"

/** May they do all that `mask` says? @return 0, -EACCES. */
int acls_may(struct names *names, const struct cred *cred,
             const struct inode *inode, unsigned mask);

/** The same for the credentials in a request, which only a mask needs. */
int acls_may_bytes(struct names *names, const struct proto_bytes *cred_bytes,
                   const struct inode *inode, unsigned mask);

/** Point `bytes_out` at the encoded pair of an inode's ACLs, in the task, if it
 *  has any. */
int acls_attach(struct names_task *task, struct names *names,
                const struct inode *inode, struct proto_bytes *bytes_out);

/** After a task has run: note its user's rights to the inode in its reply, for
 *  the pass that the reactor issues. */
void acls_note_rights(struct names_task *task, struct names *names);

/** As names_insert_as(), with what the inode inherits from the request's ACL.
 *  @return also -EINVAL for a malformed one. */
int acls_insert(struct names_task *task, struct names *names,
                const struct name *name, struct names_numbering numbering,
                struct inode *inode_inout);

/** As cred_may_change(). */
int acls_may_change(struct names *names, const struct cred *cred,
                    const struct inode *inode, const struct change *change);

/** As cred_apply(). A new mode changes the stored ACL; the caller must then
 *  store the inode. */
int acls_apply(struct names_task *task, struct names *names,
               const struct cred *cred, const struct change *change,
               struct inode *inode_inout);

#endif
