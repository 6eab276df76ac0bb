/* SPDX-License-Identifier: BSD-3-Clause */
#include "transfer/fs/acls.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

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

/* An empty value removes an ACL. @return 1 if the ACL is set, 0, or a code. */
static int write_one(const struct acl *acl, enum acl_kind kind,
                     const struct side_target *to)
{
    uint8_t bytes[ACL_BYTES_MAX] = {0};
    size_t length = acl_encode(acl, bytes);
    int rc = side_xattr_set(to, acl_xattr_name(kind), bytes, length);

    if (length > 0 &&
        (rc == -ENOTSUP || rc == -E2BIG || rc == -ENOSPC || rc == -EINVAL)) {
        warn(to->name != NULL ? to->name : to->path, kind, rc);
        rc = side_xattr_set(to, acl_xattr_name(kind), bytes, length = 0);
    }
    return rc == 0 ? length > 0 : rc == -ENOTSUP || rc == -ENODATA ? 0 : rc;
}

int acls_write(const struct acls *acls, const struct side_target *to,
               enum capstan_type type, uint32_t *mode)
{
    int rc = 0;

    for (unsigned kind = kinds_of(type); rc >= 0 && kind-- > 0;)
        rc = write_one(&acls->of[kind], kind, to);
    *mode = rc > 0 ? (*mode & ~0777u) | acl_mode(&acls->of[ACL_KIND_ACCESS])
                   : acls_floor(acls, *mode);
    return rc < 0 ? rc : 0;
}

int acls_give(const struct acls *acls, const struct side *side,
              const char *path, const struct fs_entry *entry)
{
    uint32_t mode = entry->mode;
    struct capstan_stat st;
    int rc = side_stat(side, path, false, &st);

    if (rc == 0)
        rc = acls_write(
            acls,
            &(struct side_target){side->session, path, -1, st.ino, entry->key},
            st.type, &mode);
    if (rc == 0 && st.type == CAPSTAN_DIRECTORY)
        mode |= S_IRWXU | (st.mode & S_ISGID);
    return rc != 0 || st.type == CAPSTAN_SYMLINK ? rc
                                                 : side_chmod(side, path, mode);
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
