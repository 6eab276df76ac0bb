/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Carries the ACLs of a file or directory to its copy, with its other rights.
 *
 * Under an access ACL, a mode's group bits are the mask, and would grant too
 * much without it. A copy that cannot have the ACL gets its floor (base/acl.h).
 *
 * Units    -
 * Threads  as the sides.
 * Failure  a negative code, for side_fail(). A lost ACL is a warning on stderr.
 */
#ifndef CAPSTAN_TRANSFER_FS_ACLS_H
#define CAPSTAN_TRANSFER_FS_ACLS_H

#include <capstan/rights.h>

#include "base/rights.h"
#include "transfer/fs/fs.h"

#define ACLS_TEXT_MAX (4 * ACL_BYTES_MAX + 2)

/** Read the ACLs of `from`. A file that has gone has none. */
int acls_read(const struct side_entry *from, struct acls *acls_out);

static inline bool acls_exist(const struct acls *acls)
{
    return acls->of[ACL_KIND_ACCESS].count + acls->of[ACL_KIND_DEFAULT].count >
           0;
}

/** Limit a mode to the floor of the access ACL, if there is one. */
uint32_t acls_floor(const struct acls *acls, uint32_t mode);

/** Read the ACLs of `from`, and take the other rights from its stat. */
int acls_read_rights(const struct side_entry *from, struct rights *rights_out);

#define ACLS_NEEDS_IDS 0x100u /* -EPERM unless owner and group can be kept */

/** Call capstan_rights_give(), and warn of what is lost.
 *  @param flags  its own, and ACLS_NEEDS_IDS. */
int acls_give(const struct rights *rights, const struct side_target *to,
              unsigned flags);

/* What a directory hands to a file that the caller makes in it. */
struct heritage {
    uint32_t gid, umask;
    bool is_set_gid, has_default_acl;
};

/** Look at the directory of a key, or at the nearest one above that exists.
 *  @return 0, or a code with the repository's text. */
int acls_find_heritage(struct fs *repo, const char *key,
                       struct heritage *heritage_out);

/** True if somebody would gain a right if the caller had them with this group. */
bool acls_would_widen(const struct rights *rights, uint32_t gid);

/** Write both ACLs in hexadecimal, with a comma between them; "" for none. */
void acls_format(const struct acls *acls, char text[ACLS_TEXT_MAX]);
void acls_parse(const char *text, struct acls *acls_out);

#endif
