/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The ACLs of inodes. The caller stores the inode that tells of them
 * (inode_set_mode()) in the same transaction.
 *
 * Units    none.
 * Threads  as names.h.
 * Failure  as names.h.
 */
#ifndef CAPSTAN_META_NAMES_ACL_H
#define CAPSTAN_META_NAMES_ACL_H

#include "base/acl.h"
#include "meta/names.h"

/** Read an ACL, if the inode has one of this kind. @return 0 or -EIO. */
int names_acl_get(struct names *names, const struct inode *inode,
                  enum acl_kind kind, struct acl *acl_out);

/** Check that an ACL fits beside the other attributes. @return 0, -ENOSPC. */
int names_acl_check_room(struct names *names, uint64_t ino, enum acl_kind kind,
                         const struct acl *acl);

/** Store an ACL, without any check. @param acl  NULL removes it. */
int names_acl_put(struct names *names, uint64_t ino, enum acl_kind kind,
                  const struct acl *acl);

#endif
