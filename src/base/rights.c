/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A mode is treated as the ACL of three entries that it stands for. Entries are
 * narrowed, and never the mask: Linux ignores an ACL whose mask is empty, and a
 * barred user would then get the rights of others.
 */
#include "base/rights.h"

#include <string.h>
#include <sys/stat.h>

#define GROUPS (ACL_TAG_OWNING_GROUP | ACL_TAG_GROUP)

static void set_plain(struct acl *acl, uint32_t mode)
{
    *acl = (struct acl){3,
                        {{ACL_TAG_OWNER, 0, RIGHTS_NO_ID},
                         {ACL_TAG_OWNING_GROUP, 0, RIGHTS_NO_ID},
                         {ACL_TAG_OTHER, 0, RIGHTS_NO_ID}}};
    acl_chmod(acl, mode);
}

/* Return the rights that all entries with these tags give. */
static unsigned common(const struct acl *acl, unsigned tags)
{
    unsigned rights = 7;

    for (unsigned i = 0; i < acl->count; i++)
        if (acl->entries[i].tag & tags)
            rights &= acl->entries[i].rights;
    return rights;
}

/* Narrow the entries with these tags, and that of this user. @return true if so. */
static bool limit(struct acl *acl, unsigned tags, uint32_t uid, unsigned most)
{
    bool is_narrowed = false;

    for (struct acl_entry *at = acl->entries; at < acl->entries + acl->count;
         at++)
        if ((at->tag & tags) || (at->tag == ACL_TAG_USER && at->id == uid)) {
            is_narrowed |= (at->rights & ~most) != 0;
            at->rights &= (uint16_t)most;
        }
    return is_narrowed;
}

/* The new group's members may come from any class, and the old group's become others. */
static bool change_group(struct acl *acl)
{
    unsigned of_members = common(acl, ACL_TAG_OWNING_GROUP | ACL_TAG_MASK);
    bool is_narrowed = limit(acl, ACL_TAG_OWNING_GROUP, RIGHTS_NO_ID,
                             common(acl, GROUPS | ACL_TAG_OTHER));

    return limit(acl, ACL_TAG_OTHER, RIGHTS_NO_ID, of_members) || is_narrowed;
}

/* A default ACL speaks of the directory's group only under the set-group-ID bit. */
bool rights_move(struct rights *rights, uint32_t uid, uint32_t gid)
{
    struct acl plain, *access = &rights->acls.of[ACL_KIND_ACCESS];
    bool is_narrowed = false;

    if (access->count == 0)
        set_plain(access = &plain, rights->mode);
    if (uid != rights->uid && rights->uid != 0)
        is_narrowed = limit(access, GROUPS | ACL_TAG_OTHER, rights->uid,
                            common(access, ACL_TAG_OWNER));
    if (gid != rights->gid)
        is_narrowed |= change_group(access);
    if (gid != rights->gid && (rights->mode & S_ISGID))
        is_narrowed |= change_group(&rights->acls.of[ACL_KIND_DEFAULT]);
    rights->mode = (rights->mode & ~0777u) | acl_mode(access);
    rights->uid = uid;
    rights->gid = gid;
    return is_narrowed;
}

/*
 * Comparing.
 */

/* Make the entries that count: masked, and with the owning group as a named one. */
static void set_effective(struct acl *acl, const struct rights *rights)
{
    *acl = rights->acls.of[ACL_KIND_ACCESS];
    if (acl->count == 0 || (acl_mode(acl) & S_IRWXG) == 0)
        set_plain(acl, acl->count == 0 ? rights->mode : acl_mode(acl));
    limit(acl, GROUPS | ACL_TAG_USER, RIGHTS_NO_ID, common(acl, ACL_TAG_MASK));
    for (struct acl_entry *at = acl->entries; at < acl->entries + acl->count;
         at++)
        if (at->tag == ACL_TAG_OWNING_GROUP)
            *at = (struct acl_entry){ACL_TAG_GROUP, at->rights, rights->gid};
}

/* True if an entry for the same user or group gives at least these rights. */
static bool gives(const struct acl *acl, const struct acl_entry *like,
                  unsigned rights)
{
    for (const struct acl_entry *at = acl->entries;
         at < acl->entries + acl->count; at++)
        if (at->tag == like->tag && at->id == like->id &&
            (rights & ~at->rights) == 0)
            return true;
    return false;
}

/* True if somebody gains by an entry that is new or has changed. */
static bool adds_rights(const struct acl *old, const struct acl_entry *entry)
{
    if (entry->tag & (ACL_TAG_OWNER | ACL_TAG_MASK))
        return false;
    return gives(old, entry, 0)
               ? !gives(old, entry, entry->rights)
               : (entry->rights & ~common(old, GROUPS | ACL_TAG_OTHER)) != 0;
}

/* True if somebody gains because an old entry has gone. A user's entry that gave nothing,
 * or less than others had, can only have been there to keep that user out. */
static bool lifts_bar(const struct acl *has, const struct acl_entry *entry,
                      unsigned of_others)
{
    struct acl now = *has;
    bool bars_user = entry->tag == ACL_TAG_USER &&
                     (entry->rights & ~of_others) == 0 &&
                     (entry->rights == 0 || entry->rights != of_others);

    return (entry->tag & (ACL_TAG_USER | ACL_TAG_GROUP)) &&
           !gives(&now, entry, 0) &&
           limit(&now, ACL_TAG_OTHER | (bars_user ? GROUPS : 0), RIGHTS_NO_ID,
                 entry->rights);
}

bool rights_are_within(const struct rights *now, const struct rights *old)
{
    struct acl has, had;

    set_effective(&has, now);
    set_effective(&had, old);
    if (old->mode & ~now->mode & S_ISVTX)
        limit(&had, ~0u, RIGHTS_NO_ID, CRED_READ | CRED_EXEC);
    for (unsigned i = 0; i < has.count; i++)
        if (adds_rights(&had, &has.entries[i]))
            return false;
    for (unsigned i = 0; i < had.count; i++)
        if (lifts_bar(&has, &had.entries[i], common(&had, ACL_TAG_OTHER)))
            return false;
    return true;
}

bool rights_same_acl(const struct acl *a, const struct acl *b)
{
    return a->count == b->count &&
           memcmp(a->entries, b->entries, a->count * sizeof(*a->entries)) == 0;
}
