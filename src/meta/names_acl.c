/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * ACLs: extended attributes of which the inode tells whether they are there, so
 * that the many inodes without one cost no read.
 *
 * Possible failure modes are: an ACL that is missing or does not decode (-EIO).
 */
#include "meta/names_acl.h"

#include "meta/names_private.h"

#include <errno.h>
#include <string.h>

static struct names_key key_of(uint64_t ino, enum acl_kind kind)
{
    const char *text = acl_xattr_name(kind);

    return names_key_name(NAMES_XATTR, &(struct name){ino, text, strlen(text)});
}

int names_acl_get(struct names *names, const struct inode *inode,
                  enum acl_kind kind, struct acl *acl_out)
{
    uint8_t value[ACL_BYTES_MAX];
    struct names_key key;
    size_t len = 0;
    int rc;

    acl_out->count = 0;
    if (!inode_has_acl(inode, kind))
        return 0;
    key = key_of(inode->ino, kind);
    rc = names_get(names, &key, value, sizeof(value), &len);
    if (rc != 0 && rc != -ENOENT)
        return rc;
    if (rc != 0 || acl_decode(value, len, acl_out) != 0 || acl_out->count == 0)
        return names_damaged(names, key.bytes, key.len);
    return 0;
}

int names_acl_check_room(struct names *names, uint64_t ino, enum acl_kind kind,
                         const struct acl *acl)
{
    uint8_t value[ACL_BYTES_MAX];
    const char *text = acl_xattr_name(kind);
    const struct names_xattr xattr = {text, strlen(text), value,
                                      acl_encode(acl, value), 0};

    return names_xattr_check(names, ino, &xattr);
}

int names_acl_put(struct names *names, uint64_t ino, enum acl_kind kind,
                  const struct acl *acl)
{
    struct names_key key = key_of(ino, kind);
    uint8_t value[ACL_BYTES_MAX];

    return acl != NULL ? names_put(names, &key, value, acl_encode(acl, value))
                       : names_del(names, &key);
}
