/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The order matters. Extended attributes need the right to write, which the ACL and
 * the mode may take away. But a change of the owner clears capabilities, so those
 * come after the rights.
 */
#include "transfer/fs/preserve.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <capstan/inode.h>

#include "base/clock.h"
#include "base/own_xattrs.h"
#include "console/tool.h"
#include "transfer/fs/acls.h"

#define CAPABILITIES "security.capability"

static int set_times(const struct side_target *to,
                     const struct capstan_stat *st)
{
    const struct timespec times[] = {clock_timespec(st->atime_ns),
                                     clock_timespec(st->mtime_ns)};
    const struct capstan_change wanted = {.valid = CAPSTAN_SET_ATIME |
                                                   CAPSTAN_SET_MTIME,
                                          .atime_ns = st->atime_ns,
                                          .mtime_ns = st->mtime_ns};

    if (to->session == NULL)
        return (to->fd >= 0 ? futimens(to->fd, times)
                            : utimensat(AT_FDCWD, to->path, times,
                                        AT_SYMLINK_NOFOLLOW)) == 0
                   ? 0
                   : -errno;
    return to->ino != 0
               ? capstan_inode_setattr(to->session, to->ino, &wanted, NULL)
               : capstan_setattr(to->session, to->path, CAPSTAN_NOFOLLOW,
                                 &wanted);
}

/* @param names  XATTR_LIST_MAX bytes. */
static int list_xattrs(const struct side_entry *from, char *names,
                       size_t *length_out)
{
    ssize_t length;
    int rc;

    if (from->side.session != NULL) {
        rc = capstan_xattr_list(from->side.session, from->stat.ino, names,
                                XATTR_LIST_MAX, length_out);
        *length_out = rc == 0 ? own_xattrs_hide(names, *length_out) : 0;
        return rc;
    }
    length = (from->stat.type == CAPSTAN_SYMLINK ? llistxattr : listxattr)(
        from->path, names, XATTR_LIST_MAX);
    *length_out = length > 0 ? (size_t)length : 0;
    return length >= 0 || errno == ENOTSUP ? 0 : -errno;
}

/* Those that only user 0 may set, such as SELinux's labels, are left out without
 * a warning: each file has them. */
static int copy_xattr(const struct side_entry *from,
                      const struct side_target *to, const char *name)
{
    char value[XATTR_SIZE_MAX];
    size_t length;
    int rc = side_xattr_get(from, name, value, sizeof(value), &length);

    if (rc == 0)
        rc = side_xattr_set(to, name, value, length);
    if (rc == -ENOTSUP || rc == -E2BIG || rc == -ENOSPC || rc == -ERANGE ||
        rc == -EACCES)
        tool_error(to->path, "warning: attribute %s is not kept: %s", name,
                   strerror(-rc));
    else if (rc != -EPERM && rc != -ENODATA)
        return rc;
    return 0;
}

/* Copy all but ACLs and capabilities. */
static int copy_xattrs(const struct side_entry *from,
                       const struct side_target *to, bool *has_capabilities_out)
{
    char names[XATTR_LIST_MAX];
    size_t total;
    int rc = list_xattrs(from, names, &total);

    for (const char *name = names; rc == 0 && name < names + total;
         name += strlen(name) + 1)
        if (strncmp(name, OWN_XATTR, strlen(OWN_XATTR)) == 0)
            tool_error(
                to->path,
                "warning: attribute %s is not kept: the name is reserved",
                name);
        else if (strcmp(name, CAPABILITIES) == 0)
            *has_capabilities_out = true;
        else if (acl_kind_of(name, strlen(name)) == ACL_KINDS)
            rc = copy_xattr(from, to, name);
    return rc;
}

static int apply(const struct preserve *preserve, const struct side_target *to)
{
    const struct side_entry *from = &preserve->source;
    struct rights rights = {.mode = 0};
    struct acl *access = &rights.acls.of[ACL_KIND_ACCESS];
    bool has_capabilities = false;
    int rc =
        preserve->is_archive ? copy_xattrs(from, to, &has_capabilities) : 0;

    if (rc != 0 || (rc = acls_read_rights(from, &rights)) != 0)
        return rc;
    if (access->count > 0) /* a clone may have narrowed the mode */
        acl_chmod(access, acl_mode(access) & rights.mode);
    rc = acls_give(&rights, to,
                   CAPSTAN_RIGHTS_OWNER | CAPSTAN_RIGHTS_ANY_SET_GID);
    if (rc == 0 && has_capabilities)
        rc = copy_xattr(from, to, CAPABILITIES);
    return rc == 0 ? set_times(to, &from->stat) : rc;
}

int preserve_path(const struct preserve *preserve, const struct side *side,
                  const char *path)
{
    return apply(preserve,
                 &(struct side_target){side->session, path, -1, 0, NULL});
}

int preserve_output(const struct preserve *preserve, const struct output *out)
{
    const struct side_file *file = &out->file;

    if (!output_is_regular(out))
        return 0;
    return apply(preserve,
                 &(struct side_target){
                     file->side.session, out->path, file->fd,
                     file->remote ? capstan_file_ino(file->remote) : 0, NULL});
}

bool preserve_needs_xattrs(const struct preserve *preserve)
{
    char names[XATTR_LIST_MAX];
    struct acls acls;
    size_t total = 0;

    return preserve->is_archive
               ? list_xattrs(&preserve->source, names, &total) != 0 || total > 0
               : acls_read(&preserve->source, &acls) != 0 || acls_exist(&acls);
}
