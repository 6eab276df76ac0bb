/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Extended attributes on a mount.
 *
 * The kernel passes ACLs on, and neither caches nor checks them: its copy could
 * be stale. So the mount does not ask for FUSE_CAP_POSIX_ACL.
 */
#include "mount/fs.h"

#include "base/mem.h"
#include "base/own_xattrs.h"
#include "mount/inspect.h"
#include "mount/open.h"
#include "mount/refresh.h"
#include "mount/set_id.h"

#include <capstan/mount.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#define LABEL "security.selinux"

static void set_acl(fuse_req_t req, uint64_t ino, const char *name,
                    const char *value, size_t len)
{
    struct capstan_stat stat;
    int rc = capstan_acl_set(fs_enter_change(req), ino, name, value, len, &stat);

    fs_changed(fs_of(req));
    opens_mark(fs_of(req)->opens, ino, (struct open_marks){.is_changed = true});
    if (rc == 0 && stat.type == CAPSTAN_DIRECTORY)
        fs_rights_changed(req, &stat);
    fs_reply(req, rc);
}

static void op_setxattr(fuse_req_t req, fuse_ino_t node, const char *name,
                        const char *value, size_t len, int flags)
{
    uint64_t ino = fs_ino(req, node);
    unsigned ours = 0;
    int rc;

    if (capstan_xattr_is_acl(name)) {
        set_acl(req, ino, name, value, len);
        return;
    }
    if (strcmp(name, MOUNT_XATTR_LOG) == 0) {
        inspect_set_log(req, value, len);
        return;
    }
    if (flags & XATTR_CREATE)
        ours |= CAPSTAN_XATTR_CREATE;
    if (flags & XATTR_REPLACE)
        ours |= CAPSTAN_XATTR_REPLACE;
    rc = fs_earlier_result(req, NULL);
    if (rc == -EAGAIN)
        rc = capstan_xattr_set(fs_enter_change(req), ino, name, value, len, ours);
    pages_note_caps(fs_of(req), ino, true);
    opens_mark(fs_of(req)->opens, ino, (struct open_marks){.is_changed = true});
    fs_reply(req, rc);
}

/* `ls -l` looks each file up again for its label, until it hears that the file
 * system has none. */
static void reply_missing(fuse_req_t req, const char *name)
{
    fs_reply(req, strcmp(name, LABEL) == 0 ? -EOPNOTSUPP : -ENODATA);
}

/* name NULL: the list of names. Room 0: its length alone is wanted. */
static void answer(fuse_req_t req, fuse_ino_t ino, const char *name,
                   size_t room)
{
    struct capstan_session *session = fs_enter(req);
    char *value = room > 0 ? mem_calloc(1, room) : NULL;
    size_t len = 0;
    int rc;

    if (room > 0 && value == NULL)
        rc = -ENOMEM;
    else if (name != NULL)
        rc = capstan_xattr_get(session, ino, name, value, room, &len);
    else
        rc = capstan_xattr_list(session, ino, value, room, &len);
    if (rc == -ENODATA && name != NULL && strcmp(name, XATTR_CAPS) == 0)
        pages_note_caps(fs_of(req), ino, false);
    if (rc == 0 && name == NULL && room > 0)
        len = own_xattrs_hide(value, len);
    if (rc == -ENODATA && name != NULL)
        reply_missing(req, name);
    else if (rc != 0)
        fs_reply(req, rc);
    else if (room == 0)
        fuse_reply_xattr(req, len);
    else
        fuse_reply_buf(req, value, len);
    free(value);
}

static void reply_refreshed(void *req, int rc)
{
    fs_reply(req, rc != 0 && rc != REFRESH_TOO_LARGE ? rc : -ENODATA);
}

static void op_getxattr(fuse_req_t req, fuse_ino_t node, const char *name,
                        size_t room)
{
    uint64_t ino = fs_ino(req, node);

    if (strcmp(name, OWN_XATTR_REFRESH) == 0) /* as MPI-IO asks after its writes */
        refresh_then(fs_of(req),
                     &(struct file_state){ino, .size = SIZE_UNKNOWN}, ON_USE,
                     (struct sequel){reply_refreshed, req, req, 0});
    else if (strcmp(name, MOUNT_XATTR_REQUESTS) == 0)
        inspect_requests(req, room);
    else if (strcmp(name, XATTR_CAPS) == 0 &&
             pages_view(fs_of(req), ino).lacks_caps)
        reply_missing(req, name);
    else
        answer(req, ino, name, room);
}

static void op_listxattr(fuse_req_t req, fuse_ino_t node, size_t room)
{
    answer(req, fs_ino(req, node), NULL, room);
}

/* The kernel removes capabilities for a writer, and has checked anybody else. */
static void op_removexattr(fuse_req_t req, fuse_ino_t node, const char *name)
{
    struct capstan_session *session = fs_enter_change(req);
    int rc = fs_earlier_result(req, NULL);

    if (strcmp(name, XATTR_CAPS) == 0)
        fs_enter_checked(req);
    if (capstan_xattr_is_acl(name))
        set_acl(req, fs_ino(req, node), name, NULL, 0);
    else if (rc != -EAGAIN)
        fs_reply(req, rc);
    else
        fs_reply(req, capstan_xattr_remove(session, fs_ino(req, node), name));
}

void fs_xattr_ops(struct fuse_lowlevel_ops *ops)
{
    ops->setxattr = op_setxattr;
    ops->getxattr = op_getxattr;
    ops->listxattr = op_listxattr;
    ops->removexattr = op_removexattr;
}
