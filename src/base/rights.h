/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The rights to a file: its mode and ACLs, which mean something only together with
 * its owner and group.
 *
 * Units    none.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_RIGHTS_H
#define CAPSTAN_BASE_RIGHTS_H

#include "base/acl.h"

#define RIGHTS_NO_ID UINT32_MAX /* an owner or group that is not known */

struct acls {
    struct acl of[ACL_KINDS];
};

struct rights {
    uint32_t uid, gid;
    uint32_t mode; /* an access ACL overrides its permission bits */
    struct acls acls;
};

/**
 * Move rights to another owner and group. They are narrowed so that nobody but the
 * new owner gains one, whoever is in which group. Set-ID bits stay.
 * @return true if that has taken a right away.
 */
bool rights_move(struct rights *rights, uint32_t uid, uint32_t gid);

/**
 * True if a directory gives nobody but its owner more than it once did. A guest who
 * was taken off the ACL counts as a member of none of its groups.
 */
bool rights_are_within(const struct rights *now, const struct rights *old);

/** True if two ACLs have the same entries. */
bool rights_same_acl(const struct acl *a, const struct acl *b);

#endif
