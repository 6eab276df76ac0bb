/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/set_id.h"

#include "mount/open.h"

#include <errno.h>
#include <unistd.h>

/*
 * Clear the set-id bits. S_ISGID stays without the group's x bit, where it
 * gives no privilege.
 */
static uint32_t without_set_id(uint32_t mode)
{
    return mode & ~(uint32_t)(mode & S_IXGRP ? S_ISUID | S_ISGID : S_ISUID);
}

static int drop_bits(struct capstan_session *session, struct open_file *file)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_MODE};
    struct capstan_stat stat;
    int rc = capstan_inode_stat(session, file->ino, &stat);

    if (rc != 0)
        return rc;
    file->owner = stat.uid;
    change.mode = without_set_id(stat.mode);
    return change.mode == stat.mode
               ? 0
               : capstan_inode_setattr(session, file->ino, &change, NULL);
}

/* Another client's new bit shows at the next look (refresh.h). Where that could give a
 * writer privileges, each write asks, unless it is buffered. */
void set_id_drop(fuse_req_t req, struct open_file *file)
{
    uid_t uid = fuse_req_ctx(req)->uid;

    if (uid == 0)
        return;
    if ((file->is_set_id ||
         (uid != file->owner && fs_of(req)->behind == NULL)) &&
        drop_bits(fs_enter_checked(req), file) == 0)
        file->is_set_id = false;
    if (file->may_have_caps &&
        capstan_xattr_remove(fs_enter_checked(req), file->ino, XATTR_CAPS) !=
            -ETIMEDOUT)
        file->may_have_caps = false;
}

bool set_id_is_dropped_by(fuse_req_t req, uint64_t ino, uint32_t mode,
                          bool is_open)
{
    struct capstan_session *session = fs_enter(req);
    struct capstan_stat stat;

    return capstan_inode_stat(session, ino, &stat) == 0 &&
           stat.type == CAPSTAN_FILE && mode != stat.mode &&
           mode == without_set_id(stat.mode) &&
           (is_open || capstan_inode_access(session, ino, W_OK) == 0);
}
