/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Carries the ACLs of a file or directory to its copy.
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

#include "base/acl.h"
#include "transfer/fs/fs.h"

#define ACLS_TEXT_MAX (4 * ACL_BYTES_MAX + 2)

struct acls {
    struct acl of[ACL_KINDS];
};

/** Read the ACLs of `from`. A file that has gone has none. */
int acls_read(const struct side_entry *from, struct acls *acls_out);

static inline bool acls_exist(const struct acls *acls)
{
    return acls->of[ACL_KIND_ACCESS].count + acls->of[ACL_KIND_DEFAULT].count >
           0;
}

/** Limit a mode to the floor of the access ACL, if there is one. */
uint32_t acls_floor(const struct acls *acls, uint32_t mode);

/**
 * Set these ACLs, and remove those that `to` has or has inherited.
 * @param mode_inout  gets the permission bits that go with the result.
 */
int acls_write(const struct acls *acls, const struct side_target *to,
               enum capstan_type type, uint32_t *mode_inout);

/** Set these ACLs and the entry's mode. A directory keeps its set-group-ID bit, and gets
 *  all rights for its owner. */
int acls_give(const struct acls *acls, const struct side *side,
              const char *path, const struct fs_entry *entry);

/** Write both ACLs in hexadecimal, with a comma between them; "" for none. */
void acls_format(const struct acls *acls, char text[ACLS_TEXT_MAX]);
void acls_parse(const char *text, struct acls *acls_out);

#endif
