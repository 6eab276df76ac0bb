/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: the file gets owner and group, then its ACLs, and last its mode,
 * since a change of the owner clears set-ID bits. Steps that would change nothing
 * are left out.
 *
 * Possible failure modes are: the caller may not give that owner or group
 * (rights_move() narrows the rights); the file system takes no ACL, or not this one
 * (the mode becomes its floor).
 */
#pragma GCC visibility push(default)
#include <capstan/rights.h>
#pragma GCC visibility pop

#include "base/rights.h"
#include "client/files/names.h"

#include <capstan/inode.h>

#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#define MODE_UNKNOWN UINT32_MAX

/* The target as it is now. */
struct heir {
    struct capstan_rights_target at;
    uint32_t uid, gid, mode;
    bool is_dir, is_link;
    bool may_have_acls;
};

/*
 * Calls, here or in a cluster.
 */

static int look_there(struct heir *heir)
{
    struct capstan_rights_target at = heir->at;
    struct cli_found found = {.want = 0};
    const struct inode *now = &found.inode;
    int rc = at.ino == 0 ? capstan_resolve(at.session, at.path,
                                           CAPSTAN_NOFOLLOW, &at.ino)
                         : cli_enter(at.session);

    if (rc == 0)
        rc = cli_getattr(at.session, at.ino, cli_deadline(at.session), "rights",
                         &found);
    if (rc == 0)
        *heir = (struct heir){at,
                              now->uid,
                              now->gid,
                              inode_mode(now),
                              now->type == INODE_DIR,
                              now->type == INODE_SYMLINK,
                              inode_has_acls(now)};
    return rc;
}

static int look(struct heir *heir)
{
    const struct capstan_rights_target at = heir->at;
    struct stat st;

    if (at.session != NULL)
        return look_there(heir);
    if ((at.fd >= 0 ? fstat(at.fd, &st) : lstat(at.path, &st)) != 0)
        return -errno;
    *heir = (struct heir){at,
                          st.st_uid,
                          st.st_gid,
                          st.st_mode & 07777,
                          S_ISDIR(st.st_mode),
                          S_ISLNK(st.st_mode),
                          true};
    return 0;
}

static int set_mode(struct heir *heir, uint32_t mode)
{
    const struct capstan_rights_target *at = &heir->at;
    const struct capstan_change change = {.valid = CAPSTAN_SET_MODE,
                                          .mode = mode};

    if (heir->is_link || mode == heir->mode)
        return 0;
    heir->mode = mode;
    if (at->session != NULL)
        return capstan_inode_setattr(at->session, at->ino, &change, NULL);
    return (at->fd >= 0 ? fchmod(at->fd, mode) : chmod(at->path, mode)) == 0
               ? 0
               : -errno;
}

/* A refusal is no failure. EINVAL is for an ID that this user namespace does not map. */
static int try_ids(struct heir *heir, uint32_t uid, uint32_t gid)
{
    const struct capstan_rights_target *at = &heir->at;
    const struct capstan_change change = {
        .valid = CAPSTAN_SET_UID | CAPSTAN_SET_GID, .uid = uid, .gid = gid};
    int rc = 0;

    if (uid == heir->uid && gid == heir->gid)
        return 0;
    if (at->session != NULL)
        rc = capstan_inode_setattr(at->session, at->ino, &change, NULL);
    else if ((at->fd >= 0 ? fchown(at->fd, uid, gid)
                          : lchown(at->path, uid, gid)) != 0)
        rc = -errno;
    if (rc == -EPERM || rc == -EACCES || rc == -EINVAL || rc == -ENOTSUP ||
        rc == -ENOSYS)
        return 0;
    return rc == 0 ? look(heir) : rc;
}

/* An empty value removes an ACL. */
static int set_value(const struct capstan_rights_target *at, enum acl_kind kind,
                     const void *value, size_t len)
{
    const char *name = acl_xattr_name(kind);

    if (at->session != NULL)
        return capstan_xattr_set(at->session, at->ino, name, value, len, 0);
    return (at->fd >= 0 ? fsetxattr(at->fd, name, value, len, 0)
                        : lsetxattr(at->path, name, value, len, 0)) == 0
               ? 0
               : -errno;
}

/* @param error_out  set if the file cannot have this ACL, and so has none. */
static int set_acl(const struct heir *heir, const struct rights *rights,
                   enum acl_kind kind, int *error_out)
{
    uint8_t bytes[ACL_BYTES_MAX] = {0};
    size_t len = acl_encode(&rights->acls.of[kind], bytes);
    int rc;

    if (len > 0) {
        rc = set_value(&heir->at, kind, bytes, len);
        if (rc != -ENOTSUP && rc != -E2BIG && rc != -ENOSPC && rc != -EINVAL)
            return rc;
        *error_out = rc;
    }
    rc = heir->may_have_acls ? set_value(&heir->at, kind, bytes, 0) : 0;
    return rc == -ENOTSUP || rc == -ENODATA ? 0 : rc;
}

/*
 * The steps.
 */

/* The file's present mode is not meant for the next group, not even for a moment.
 * Where it cannot be changed, the last step decides whether that matters. */
static int give_ids(struct heir *heir, const struct rights *rights,
                    unsigned flags)
{
    uint32_t gid = rights->gid != RIGHTS_NO_ID ? rights->gid : heir->gid;
    int rc = gid != heir->gid ? set_mode(heir, heir->mode & ~077u) : 0;

    if (rc == -EPERM || rc == -ENOTSUP)
        rc = look(heir);
    if (rc == 0 && (flags & CAPSTAN_RIGHTS_OWNER) &&
        rights->uid != RIGHTS_NO_ID)
        rc = try_ids(heir, rights->uid, gid);
    return rc == 0 ? try_ids(heir, heir->uid, gid) : rc;
}

/* Fit the rights to the owner and group that the file has got. */
static void fit(const struct heir *heir, unsigned flags, struct rights *rights,
                struct capstan_rights_result *result)
{
    bool may_set_gid =
        heir->gid == rights->gid ||
        ((flags & CAPSTAN_RIGHTS_ANY_SET_GID) && (heir->mode & S_ISGID));

    result->has_ids = heir->uid == rights->uid && heir->gid == rights->gid;
    result->is_narrowed = rights_move(rights, heir->uid, heir->gid);
    if (!result->has_ids)
        rights->mode &= !heir->is_dir ? 0777 : may_set_gid ? 03777 : 01777;
    if (heir->is_dir && (flags & CAPSTAN_RIGHTS_FILLABLE))
        rights->mode |= S_IRWXU;
}

static int give_access(struct heir *heir, const struct rights *rights,
                       int *error_out)
{
    const struct acl *access = &rights->acls.of[ACL_KIND_ACCESS];
    int rc = set_acl(heir, rights, ACL_KIND_ACCESS, error_out);

    if (access->count > 0)
        heir->mode = MODE_UNKNOWN;
    if (rc != 0)
        return rc;
    return set_mode(heir, *error_out != 0
                              ? rights->mode & (~077u | acl_floor(access))
                              : rights->mode);
}

/* chmod(2) drops the set-group-ID bit for a caller outside the group. The default
 * ACL's entry for that group would then stand for any. */
static int give_default(struct heir *heir, struct rights *rights,
                        int *error_out)
{
    int rc = rights->mode & S_ISGID ? look(heir) : 0;

    if (rights->mode & ~heir->mode & S_ISGID)
        rights_move(rights, rights->uid, RIGHTS_NO_ID);
    return rc == 0 ? set_acl(heir, rights, ACL_KIND_DEFAULT, error_out) : rc;
}

int capstan_rights_give(const struct capstan_rights_target *target,
                        const struct capstan_rights *given, unsigned flags,
                        struct capstan_rights_result *result_out)
{
    struct rights rights = {
        .uid = given->uid, .gid = given->gid, .mode = given->mode & 07777};
    struct capstan_rights_result result = {.has_ids = false};
    struct heir heir = {.at = *target};
    int rc;

    for (unsigned kind = 0; kind < ACL_KINDS; kind++)
        if (acl_decode(given->acls[kind].value, given->acls[kind].len,
                       &rights.acls.of[kind]) != 0)
            return target->session != NULL
                       ? cli_fail(target->session, -EINVAL, "ACL")
                       : -EINVAL;
    if ((rc = look(&heir)) != 0 || (rc = give_ids(&heir, &rights, flags)) != 0)
        return rc;
    fit(&heir, flags, &rights, &result);
    if (!heir.is_link)
        rc = give_access(&heir, &rights, &result.acl_errors[ACL_KIND_ACCESS]);
    if (rc == 0 && heir.is_dir)
        rc = give_default(&heir, &rights, &result.acl_errors[ACL_KIND_DEFAULT]);
    if (rc == 0)
        *result_out = result;
    return rc;
}

/*
 * Successors.
 */

static int read_here(const char *path, void *acl, struct capstan_rights *old)
{
    struct stat st;
    ssize_t len;

    if (stat(path, &st) != 0)
        return -errno;
    len = getxattr(path, ACL_XATTR_ACCESS, acl, ACL_BYTES_MAX);
    *old = (struct capstan_rights){st.st_uid,
                                   st.st_gid,
                                   st.st_mode & 0777,
                                   {{acl, len > 0 ? (size_t)len : 0}}};
    return len >= 0 ? 0 : -errno;
}

static int read_there(struct capstan_session *session, const char *path,
                      void *acl, struct capstan_rights *old)
{
    struct heir found = {.at.session = session};
    int rc = capstan_resolve(session, path, 0, &found.at.ino);

    if (rc != 0 || (rc = look(&found)) != 0)
        return rc;
    *old = (struct capstan_rights){
        found.uid, found.gid, found.mode & 0777, {{acl, 0}}};
    return capstan_xattr_get(session, found.at.ino, ACL_XATTR_ACCESS, acl,
                             ACL_BYTES_MAX, &old->acls[0].len);
}

/* An ACL that is too long, or has unmapped IDs, leaves the file to its owner. */
int capstan_rights_inherit(const struct capstan_rights_target *target,
                           const char *old_path)
{
    struct capstan_rights old = {.uid = RIGHTS_NO_ID, .gid = RIGHTS_NO_ID};
    struct capstan_rights_result result;
    uint8_t bytes[ACL_BYTES_MAX];
    struct acl acl;
    int rc = target->session != NULL
                 ? read_there(target->session, old_path, bytes, &old)
                 : read_here(old_path, bytes, &old);

    if (rc == -ERANGE ||
        (rc == 0 && acl_decode(bytes, old.acls[0].len, &acl) != 0)) {
        old.mode &= S_IRWXU;
        old.acls[0].len = 0;
    } else if (rc != 0 && rc != -ENODATA && rc != -ENOTSUP) {
        return rc;
    }
    return capstan_rights_give(target, &old, CAPSTAN_RIGHTS_OWNER, &result);
}
