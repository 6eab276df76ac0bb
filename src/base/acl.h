/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * POSIX access control lists, with the rules of acl(5) and the encoding of
 * Linux's extended attributes.
 *
 * An ACL has no room in its inode, and code that has only the inode judges by the
 * mode. So the `mode` of an inode with an ACL is a *floor*, which grants nobody
 * more than the ACL. Its `special` says which ACLs it has, and holds the
 * permission bits that stat(2) shows.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  only decoding fails; a verdict is 0 or -EACCES.
 */
#ifndef CAPSTAN_BASE_ACL_H
#define CAPSTAN_BASE_ACL_H

#include "base/cred.h"

#include <stddef.h>

#define ACL_ENTRIES_MAX 128u
#define ACL_BYTES_MAX (4u + 8u * ACL_ENTRIES_MAX)
#define ACL_PAIR_MAX (2u + 2u * ACL_BYTES_MAX)
#define ACL_XATTR_ACCESS "system.posix_acl_access"
#define ACL_XATTR_DEFAULT "system.posix_acl_default"

/* The values travel. */
enum acl_kind { ACL_KIND_ACCESS, ACL_KIND_DEFAULT, ACL_KINDS };

/* Linux's values; entries come in this order. */
enum acl_tag {
    ACL_TAG_OWNER = 1,
    ACL_TAG_USER = 2,
    ACL_TAG_OWNING_GROUP = 4,
    ACL_TAG_GROUP = 8,
    ACL_TAG_MASK = 16,
    ACL_TAG_OTHER = 32,
};

struct acl {
    unsigned count; /* 0: there is no ACL */
    struct acl_entry {
        uint16_t tag;
        uint16_t rights; /* CRED_* */
        uint32_t id;     /* of a named user or group; else UINT32_MAX */
    } entries[ACL_ENTRIES_MAX];
};

/** Return the kind that an attribute's name stands for, or ACL_KINDS. */
enum acl_kind acl_kind_of(const char *name, size_t len);
const char *acl_xattr_name(enum acl_kind kind);

/**
 * Decode and check an attribute's value. An empty one is no ACL.
 * @return 0, -EINVAL, -E2BIG (too many entries) or -EOPNOTSUPP (the version);
 *         *acl_out is then no ACL.
 */
int acl_decode(const void *bytes, size_t len, struct acl *acl_out);

/** @return the length; 0 for no ACL. */
size_t acl_encode(const struct acl *acl, uint8_t bytes[ACL_BYTES_MAX]);

/**
 * Encode an inode's ACLs for a reply: the u16 length of the access ACL, that
 * ACL, and the default ACL. @return the length.
 */
size_t acl_pair_encode(const struct acl acls[ACL_KINDS],
                       uint8_t bytes[ACL_PAIR_MAX]);

/** Decode one of a pair. One that is missing or malformed is no ACL. */
void acl_pair_decode(const uint8_t *bytes, size_t len, enum acl_kind kind,
                     struct acl *acl_out);

/** True if permission bits cannot express the ACL. */
static inline bool acl_is_extended(const struct acl *acl)
{
    return acl->count > 3;
}

/** Return the permission bits of an ACL: the group's are its mask. */
uint32_t acl_mode(const struct acl *acl);

/** Return permission bits that grant nobody more than the ACL does. */
uint32_t acl_floor(const struct acl *acl);

/** Change an ACL as chmod(2) does. */
void acl_chmod(struct acl *acl, uint32_t mode);

/**
 * May they do all that `mask` says?
 * @param access  the inode's access ACL. Where that is wanted and missing, the
 *                floor decides. NULL is allowed.
 */
int acl_may(const struct cred *cred, const struct inode *inode,
            const struct acl *access, unsigned mask);

/** The same with the encoded pair of the inode's ACLs. */
int acl_pair_may(const struct cred *cred, const struct inode *inode,
                 const uint8_t *bytes, size_t len, unsigned mask);

/** True if the inode has an ACL of either kind. */
bool inode_has_acls(const struct inode *inode);
bool inode_has_acl(const struct inode *inode, enum acl_kind kind);

/** Return the mode that stat(2) shows. */
uint32_t inode_mode(const struct inode *inode);

/** True if a file or directory may have attributes other than its ACLs. */
bool inode_has_xattrs(const struct inode *inode);
void inode_mark_xattrs(struct inode *inode);

/** True if the inode's `special` is free to tell of ACLs. */
bool inode_takes_acls(const struct inode *inode);

/**
 * Give an inode its mode, and note its ACLs.
 *
 * @param mode    as stat(2) shall show it. It must agree with `access`.
 * @param access  counts only if it is extended. An inode that takes no ACLs
 *                gets the floor alone.
 */
void inode_set_mode(struct inode *inode, uint32_t mode,
                    const struct acl *access, bool has_default);

#endif
