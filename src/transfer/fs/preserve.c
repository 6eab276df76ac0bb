/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The order matters. A change of the owner clears set-ID bits and capabilities,
 * so it comes first. Extended attributes need the right to write, which the
 * ACL and the mode may take away.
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

#define OWNER (CAPSTAN_SET_UID | CAPSTAN_SET_GID)
#define TIMES (CAPSTAN_SET_ATIME | CAPSTAN_SET_MTIME)

static int change_here(const struct side_target *to,
                       const struct capstan_change *c)
{
    const struct timespec times[] = {clock_timespec(c->atime_ns),
                                     clock_timespec(c->mtime_ns)};
    uid_t uid = c->valid & CAPSTAN_SET_UID ? c->uid : (uid_t)-1;
    bool is_open = to->fd >= 0;
    int rc = 0;

    if (c->valid & OWNER)
        rc = is_open ? fchown(to->fd, uid, c->gid)
                     : lchown(to->path, uid, c->gid);
    if (rc == 0 && (c->valid & CAPSTAN_SET_MODE))
        rc = is_open ? fchmod(to->fd, c->mode) : chmod(to->path, c->mode);
    if (rc == 0 && (c->valid & TIMES))
        rc = is_open
                 ? futimens(to->fd, times)
                 : utimensat(AT_FDCWD, to->path, times, AT_SYMLINK_NOFOLLOW);
    return rc == 0 ? 0 : -errno;
}

static int change(const struct side_target *to, const struct capstan_stat *st,
                  unsigned valid)
{
    const struct capstan_change wanted = {.valid = valid,
                                          .mode = st->mode,
                                          .uid = st->uid,
                                          .gid = st->gid,
                                          .atime_ns = st->atime_ns,
                                          .mtime_ns = st->mtime_ns};

    if (to->session == NULL)
        return change_here(to, &wanted);
    return to->ino != 0
               ? capstan_inode_setattr(to->session, to->ino, &wanted, NULL)
               : capstan_setattr(to->session, to->path, CAPSTAN_NOFOLLOW,
                                 &wanted);
}

/* EINVAL is for an ID that this user namespace does not map. */
static bool is_refused(int rc)
{
    return rc == -EPERM || rc == -EINVAL;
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
static int copy_xattrs(const struct side_entry *from,
                       const struct side_target *to)
{
    char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
    size_t total, length;
    int rc = list_xattrs(from, names, &total);

    for (const char *name = names; rc == 0 && name < names + total;
         name += strlen(name) + 1) {
        if (strncmp(name, OWN_XATTR, strlen(OWN_XATTR)) == 0) {
            tool_error(
                to->path,
                "warning: attribute %s is not kept: the name is reserved",
                name);
            continue;
        }
        if (acl_kind_of(name, strlen(name)) != ACL_KINDS)
            continue;
        rc = side_xattr_get(from, name, value, sizeof(value), &length);
        if (rc == 0)
            rc = side_xattr_set(to, name, value, length);
        if (rc == -ENOTSUP || rc == -E2BIG || rc == -ENOSPC || rc == -ERANGE ||
            rc == -EACCES)
            tool_error(to->path, "warning: attribute %s is not kept: %s", name,
                       strerror(-rc));
        else if (rc != -EPERM && rc != -ENODATA)
            continue;
        rc = 0;
    }
    return rc;
}

static int apply(const struct preserve *preserve, const struct side_target *to)
{
    struct capstan_stat st = preserve->source.stat;
    int rc = change(to, &st, OWNER);
    struct acls acls;

    if (is_refused(rc)) {
        if (!preserve->keeps_whole_mode)
            st.mode &= st.type == CAPSTAN_DIRECTORY ? 01777 : 0777;
        rc = change(to, &st, CAPSTAN_SET_GID);
    }
    if (rc != 0 && !is_refused(rc))
        return rc;
    if (preserve->is_archive && (rc = copy_xattrs(&preserve->source, to)) != 0)
        return rc;
    if ((rc = acls_read(&preserve->source, &acls)) != 0 ||
        (rc = acls_write(&acls, to, st.type, &st.mode)) != 0)
        return rc;
    st.mode &= preserve->source.stat.mode; /* a clone may have narrowed it */
    return change(
        to, &st, st.type == CAPSTAN_SYMLINK ? TIMES : TIMES | CAPSTAN_SET_MODE);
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
