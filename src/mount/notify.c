/* SPDX-License-Identifier: BSD-3-Clause */
#define FUSE_USE_VERSION 312
#include "mount/notify.h"

#include <assert.h>
#include <fuse_lowlevel.h>
#include <linux/fuse.h>
#include <stddef.h>
#include <sys/uio.h>

void notify_void(struct fuse_session *fuse, uint64_t ino)
{
    fuse_lowlevel_notify_inval_inode(fuse, ino, -1, 0);
}

void notify_drop(struct fuse_session *fuse, uint64_t ino,
                 struct byte_range range)
{
    assert(range.begin < range.end);
    fuse_lowlevel_notify_inval_inode(
        fuse, ino, (off_t)range.begin,
        range.end > INT64_MAX ? 0 : (off_t)(range.end - range.begin));
}

/*
 * Only FUSE_NOTIFY_STORE raises the size unasked, and only if it has a byte. That
 * byte could overwrite a program's store. But Linux sets the size before it copies,
 * so the byte gets no memory: the call ends with EFAULT, and changes no page.
 */
void notify_raise(struct fuse_session *fuse, uint64_t ino, uint64_t size)
{
    struct {
        struct fuse_out_header header;
        struct fuse_notify_store_out store;
    } message = {{.len = sizeof(message) + 1, .error = FUSE_NOTIFY_STORE},
                 {.nodeid = ino, .offset = size - 1, .size = 1}};
    const struct iovec parts[] = {{&message, sizeof(message)}, {NULL, 1}};

    (void)!writev(fuse_session_fd(fuse), parts, 2);
}
