/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An attribute's value is a u32 version, then for each entry a u16 tag, u16
 * rights and u32 id, all little-endian.
 *
 * `special` of an inode with ACLs has MARK in its upper 16 bits, which no device
 * number that is stored there has. The permission bits lie at
 * MODE_SHIFT, and flags below them.
 */
#include "base/acl.h"

#include <assert.h>
#include <endian.h>
#include <errno.h>
#include <string.h>

#define VERSION 2u
#define HEADER_SIZE 4u
#define NO_ID UINT32_MAX
#define NAMED (ACL_TAG_USER | ACL_TAG_GROUP)
#define REQUIRED (ACL_TAG_OWNER | ACL_TAG_OWNING_GROUP | ACL_TAG_OTHER)

#define PERMISSIONS 0777u
#define GROUP_BITS 0070u
#define WRITE_BITS 0222u

#define MARK 0xac15ull
#define MARK_SHIFT 48
#define MODE_SHIFT 16
#define HAS_XATTRS 1u
#define HAS_ACL(kind) (2u << (kind))

static_assert(sizeof(struct acl_entry) == 8, "an entry is as it is encoded");

/*
 * Encoding.
 */

const char *acl_xattr_name(enum acl_kind kind)
{
    return kind == ACL_KIND_ACCESS ? ACL_XATTR_ACCESS : ACL_XATTR_DEFAULT;
}

enum acl_kind acl_kind_of(const char *name, size_t len)
{
    enum acl_kind kind = ACL_KIND_ACCESS;

    while (kind < ACL_KINDS && (len != strlen(acl_xattr_name(kind)) ||
                                memcmp(name, acl_xattr_name(kind), len) != 0))
        kind++;
    return kind;
}

/* True if an entry may follow those whose tags are or'ed in `seen`. */
static bool may_follow(const struct acl_entry *entry, unsigned seen)
{
    unsigned tag = entry->tag;

    if (tag > ACL_TAG_OTHER || (tag & (tag - 1)) != 0 || entry->rights > 7)
        return false;
    return tag & NAMED ? seen < 2 * tag && entry->id != NO_ID : seen < tag;
}

static int decode_entries(const uint8_t *at, size_t count, struct acl *acl)
{
    unsigned seen = 0;

    for (size_t i = 0; i < count; i++) {
        struct acl_entry raw, *entry = &acl->entries[i];

        memcpy(&raw, at + i * sizeof(raw), sizeof(raw));
        entry->tag = le16toh(raw.tag);
        entry->rights = le16toh(raw.rights);
        entry->id = entry->tag & NAMED ? le32toh(raw.id) : NO_ID;
        if (!may_follow(entry, seen))
            return -EINVAL;
        seen |= entry->tag;
    }
    if (count > 0 && ((seen & REQUIRED) != REQUIRED ||
                      ((seen & NAMED) && !(seen & ACL_TAG_MASK))))
        return -EINVAL;
    acl->count = (unsigned)count;
    return 0;
}

int acl_decode(const void *bytes, size_t len, struct acl *acl_out)
{
    uint32_t version;

    acl_out->count = 0;
    if (len < HEADER_SIZE)
        return len == 0 ? 0 : -EINVAL;
    memcpy(&version, bytes, sizeof(version));
    if (le32toh(version) != VERSION)
        return -EOPNOTSUPP;
    if ((len - HEADER_SIZE) % sizeof(struct acl_entry) != 0)
        return -EINVAL;
    if (len > ACL_BYTES_MAX)
        return -E2BIG;
    return decode_entries((const uint8_t *)bytes + HEADER_SIZE,
                          (len - HEADER_SIZE) / sizeof(struct acl_entry),
                          acl_out);
}

size_t acl_encode(const struct acl *acl, uint8_t bytes[ACL_BYTES_MAX])
{
    uint32_t version = htole32(VERSION);
    size_t len = HEADER_SIZE;

    if (acl->count == 0)
        return 0;
    memcpy(bytes, &version, sizeof(version));
    for (unsigned i = 0; i < acl->count; i++) {
        const struct acl_entry *entry = &acl->entries[i];
        struct acl_entry raw = {htole16(entry->tag), htole16(entry->rights),
                                htole32(entry->id)};

        memcpy(bytes + len, &raw, sizeof(raw));
        len += sizeof(raw);
    }
    return len;
}

size_t acl_pair_encode(const struct acl acls[ACL_KINDS],
                       uint8_t bytes[ACL_PAIR_MAX])
{
    size_t len = acl_encode(&acls[ACL_KIND_ACCESS], bytes + 2);

    bytes[0] = (uint8_t)len;
    bytes[1] = (uint8_t)(len >> 8);
    return 2 + len + acl_encode(&acls[ACL_KIND_DEFAULT], bytes + 2 + len);
}

void acl_pair_decode(const uint8_t *bytes, size_t len, enum acl_kind kind,
                     struct acl *acl_out)
{
    size_t split = len < 2 ? 2 : 2u + (bytes[0] | (size_t)bytes[1] << 8);

    if (split > len)
        acl_out->count = 0;
    else if (kind == ACL_KIND_ACCESS)
        acl_decode(bytes + 2, split - 2, acl_out);
    else
        acl_decode(bytes + split, len - split, acl_out);
}

/*
 * Permission bits. The group's stand for the last entry but one: the mask, or
 * without a mask the owning group.
 */

uint32_t acl_mode(const struct acl *acl)
{
    const struct acl_entry *other = &acl->entries[acl->count - 1];

    return (uint32_t)(acl->entries[0].rights << 6 | other[-1].rights << 3 |
                      other->rights);
}

void acl_chmod(struct acl *acl, uint32_t mode)
{
    struct acl_entry *other = &acl->entries[acl->count - 1];

    acl->entries[0].rights = mode >> 6 & 7;
    other[-1].rights = mode >> 3 & 7;
    other->rights = mode & 7;
}

/*
 * A named user may or may not be in the owning group, and so limits both
 * classes. A named group only adds to the rights of the owning group's members.
 */
uint32_t acl_floor(const struct acl *acl)
{
    uint32_t mode = acl_mode(acl), mask = mode >> 3 & 7;

    for (unsigned i = 0; i < acl->count; i++) {
        const struct acl_entry *entry = &acl->entries[i];
        uint32_t denied = ~(entry->rights & mask) & 7;

        if (entry->tag & (ACL_TAG_USER | ACL_TAG_OWNING_GROUP))
            mode &= ~(denied << 3);
        if (entry->tag & NAMED)
            mode &= ~denied;
    }
    return mode;
}

/*
 * Verdicts.
 */

/* True if the entries give all of `wanted` to somebody other than the owner. */
static bool allows(const struct acl *acl, const struct cred *cred, uint32_t gid,
                   unsigned wanted)
{
    uint32_t mode = acl_mode(acl), mask = mode >> 3 & 7;
    bool is_member = false;

    for (unsigned i = 0; i < acl->count; i++) {
        const struct acl_entry *entry = &acl->entries[i];
        bool is_enough = (entry->rights & mask & wanted) == wanted;

        if (entry->tag == ACL_TAG_USER && entry->id == cred->uid)
            return is_enough;
        if (!(entry->tag & (ACL_TAG_OWNING_GROUP | ACL_TAG_GROUP)) ||
            !cred_is_in_group(cred,
                              entry->tag == ACL_TAG_GROUP ? entry->id : gid))
            continue;
        if (is_enough)
            return true;
        is_member = true;
    }
    return !is_member && (mode & wanted) == wanted;
}

/* As Linux, and unlike acl(5), it ignores the entries under an empty mask. */
int acl_may(const struct cred *cred, const struct inode *inode,
            const struct acl *access, unsigned mask)
{
    struct inode shown;

    if (!inode_has_acls(inode))
        return cred_may(cred, inode, mask);
    shown = *inode;
    shown.mode = inode_mode(inode);
    if (!inode_has_acl(inode, ACL_KIND_ACCESS) || cred_owns(cred, inode) ||
        (shown.mode & GROUP_BITS) == 0)
        return cred_may(cred, &shown, mask);
    if (access == NULL || access->count == 0)
        return cred_may(cred, inode, mask);
    return allows(access, cred, inode->gid, mask) ? 0 : -EACCES;
}

int acl_pair_may(const struct cred *cred, const struct inode *inode,
                 const uint8_t *bytes, size_t len, unsigned mask)
{
    struct acl access;

    if (!inode_has_acl(inode, ACL_KIND_ACCESS))
        return acl_may(cred, inode, NULL, mask);
    acl_pair_decode(bytes, len, ACL_KIND_ACCESS, &access);
    return acl_may(cred, inode, &access, mask);
}

/*
 * Inodes.
 */

bool inode_takes_acls(const struct inode *inode)
{
    return inode->type != INODE_SYMLINK && inode->type != INODE_CHAR &&
           inode->type != INODE_BLOCK;
}

bool inode_has_acls(const struct inode *inode)
{
    return inode->special >> MARK_SHIFT == MARK && inode_takes_acls(inode);
}

bool inode_has_acl(const struct inode *inode, enum acl_kind kind)
{
    return inode_has_acls(inode) && (inode->special & HAS_ACL(kind)) != 0;
}

uint32_t inode_mode(const struct inode *inode)
{
    if (!inode_has_acls(inode))
        return inode->mode;
    return (inode->mode & ~PERMISSIONS) |
           (uint32_t)(inode->special >> MODE_SHIFT & PERMISSIONS);
}

bool inode_has_xattrs(const struct inode *inode)
{
    return inode_has_acls(inode) ? (inode->special & HAS_XATTRS) != 0
                                 : inode->special != 0;
}

void inode_mark_xattrs(struct inode *inode)
{
    inode->special = (inode_has_acls(inode) ? inode->special : 0) | HAS_XATTRS;
}

/* With a default ACL the floor allows no creation, which must inherit that ACL. */
void inode_set_mode(struct inode *inode, uint32_t mode,
                    const struct acl *access, bool has_default)
{
    bool has_access = acl_is_extended(access);

    inode->mode = has_access ? (mode & ~PERMISSIONS) | acl_floor(access) : mode;
    if (!inode_takes_acls(inode))
        return;
    if (has_default)
        inode->mode &= ~WRITE_BITS;
    inode->special = inode_has_xattrs(inode) ? HAS_XATTRS : 0;
    if (has_access || has_default)
        inode->special |= MARK << MARK_SHIFT |
                          (mode & PERMISSIONS) << MODE_SHIFT |
                          (has_access ? HAS_ACL(ACL_KIND_ACCESS) : 0) |
                          (has_default ? HAS_ACL(ACL_KIND_DEFAULT) : 0);
}
