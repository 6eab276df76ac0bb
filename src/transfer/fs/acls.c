/* SPDX-License-Identifier: BSD-3-Clause */
#include "transfer/fs/acls.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/umask.h"
#include "console/tool.h"

static unsigned kinds_of(enum capstan_type type)
{
    return type == CAPSTAN_DIRECTORY ? ACL_KINDS : type != CAPSTAN_SYMLINK;
}

static void warn(const char *path, enum acl_kind kind, int rc)
{
    tool_error(path, "warning: the %s ACL is not kept: %s",
               kind == ACL_KIND_ACCESS ? "access" : "default",
               rc == -ERANGE ? "it has more than 128 entries" : strerror(-rc));
}

/* An ACL that is too long, or has unmapped IDs, counts as the owner's entry alone. */
static int read_one(const struct side_entry *from, enum acl_kind kind,
                    struct acl *acl)
{
    uint8_t bytes[ACL_BYTES_MAX];
    size_t length;
    int rc = side_xattr_get(from, acl_xattr_name(kind), bytes, sizeof(bytes),
                            &length);

    if (rc == 0)
        rc = acl_decode(bytes, length, acl);
    if (rc != -ERANGE && rc != -EINVAL)
        return rc == -ENODATA || rc == -ENOTSUP || rc == -ENOENT ||
                       rc == -ENOTDIR || rc == -ESTALE
                   ? 0
                   : rc;
    warn(from->path, kind, rc);
    *acl = (struct acl){3,
                        {{ACL_TAG_OWNER, from->stat.mode >> 6 & 7, UINT32_MAX},
                         {ACL_TAG_OWNING_GROUP, 0, UINT32_MAX},
                         {ACL_TAG_OTHER, 0, UINT32_MAX}}};
    return 0;
}

int acls_read(const struct side_entry *from, struct acls *acls)
{
    int rc = 0;

    acls->of[ACL_KIND_ACCESS].count = acls->of[ACL_KIND_DEFAULT].count = 0;
    for (unsigned kind = 0; rc == 0 && kind < kinds_of(from->stat.type); kind++)
        rc = read_one(from, kind, &acls->of[kind]);
    return rc;
}

uint32_t acls_floor(const struct acls *acls, uint32_t mode)
{
    const struct acl *access = &acls->of[ACL_KIND_ACCESS];

    return access->count > 0 ? mode & (~0777u | acl_floor(access)) : mode;
}

int acls_read_rights(const struct side_entry *from, struct rights *rights)
{
    rights->uid = from->stat.uid;
    rights->gid = from->stat.gid;
    rights->mode = from->stat.mode;
    return acls_read(from, &rights->acls);
}

static void warn_of_losses(const char *name,
                           const struct capstan_rights_result *result)
{
    static atomic_flag has_warned = ATOMIC_FLAG_INIT;

    for (unsigned kind = 0; kind < ACL_KINDS; kind++)
        if (result->acl_errors[kind] != 0)
            warn(name, kind, result->acl_errors[kind]);
    if (result->is_narrowed && !atomic_flag_test_and_set(&has_warned))
        tool_error(name,
                   "warning: its group or owner is not kept, so it gives fewer "
                   "rights; further such files are not named");
}

int acls_give(const struct rights *rights, const struct side_target *to,
              unsigned flags)
{
    const struct capstan_rights_target target = {to->session, to->path, to->fd,
                                                 to->ino};
    struct capstan_rights given = {
        .uid = rights->uid, .gid = rights->gid, .mode = rights->mode};
    uint8_t bytes[ACL_KINDS][ACL_BYTES_MAX];
    struct capstan_rights_result result;
    int rc;

    for (unsigned kind = 0; kind < ACL_KINDS; kind++) {
        given.acls[kind].len = acl_encode(&rights->acls.of[kind], bytes[kind]);
        given.acls[kind].value = bytes[kind];
    }
    rc = capstan_rights_give(&target, &given, flags & ~ACLS_NEEDS_IDS, &result);
    if (rc == 0 && (flags & ACLS_NEEDS_IDS) && !result.has_ids)
        return -EPERM;
    if (rc == 0)
        warn_of_losses(to->name != NULL && *to->name != '\0' ? to->name
                                                             : to->path,
                       &result);
    return rc;
}

int acls_find_heritage(struct fs *repo, const char *key,
                       struct heritage *heritage)
{
    char path[PATH_MAX], *slash;
    struct side_entry dir = {.side = {repo->session}};
    struct acl acl = {.count = 0};
    int rc = fs_path(repo, key, path);

    if (rc != 0)
        return rc;
    do {
        if ((slash = strrchr(path, '/')) != NULL)
            *slash = '\0';
        dir.path = slash == NULL ? "." : slash == path ? "/" : path;
        rc = side_stat(&dir.side, dir.path, true, &dir.stat);
    } while ((rc == -ENOENT || rc == -ENOTDIR || rc == -ELOOP) &&
             dir.path == path);
    if (rc != 0 || (rc = read_one(&dir, ACL_KIND_DEFAULT, &acl)) != 0)
        return fs_fail(repo, rc, key, "%s", side_cause(&dir.side, rc));
    heritage->is_set_gid = (dir.stat.mode & S_ISGID) != 0;
    heritage->gid = heritage->is_set_gid ? dir.stat.gid : getegid();
    heritage->umask = umask_read();
    heritage->has_default_acl = acl.count > 0;
    return 0;
}

bool acls_would_widen(const struct rights *rights, uint32_t gid)
{
    struct rights moved = *rights;

    return rights_move(&moved, geteuid(), gid);
}

void acls_format(const struct acls *acls, char text[ACLS_TEXT_MAX])
{
    uint8_t bytes[ACL_BYTES_MAX];

    *text = '\0';
    for (unsigned kind = 0; acls_exist(acls) && kind < ACL_KINDS; kind++) {
        size_t length = acl_encode(&acls->of[kind], bytes);

        text = stpcpy(text, kind > 0 ? "," : "");
        for (size_t i = 0; i < length; i++)
            text += snprintf(text, 3, "%02x", bytes[i]);
    }
}

void acls_parse(const char *text, struct acls *acls)
{
    for (unsigned kind = 0; kind < ACL_KINDS; kind++) {
        size_t digits = strspn(text, "0123456789abcdef"), length = 0;
        uint8_t bytes[ACL_BYTES_MAX];

        for (; length < digits / 2 && length < sizeof(bytes); length++)
            sscanf(text + 2 * length, "%2hhx", &bytes[length]);
        acl_decode(bytes, length, &acls->of[kind]);
        text += digits + (text[digits] == ',');
    }
}
