/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Hooks libfuse's reads and writes to add a flag to the answer to INIT, which
 * is the first request; all others pass through unseen.
 *
 * Possible failure modes are: a kernel that does not offer the flag. Then the
 * mount behaves as with --pages.
 */
#include "mount/direct_mmap.h"

#include <linux/fuse.h>
#include <stddef.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#define DIRECT_IO_ALLOW_MMAP2 (1u << 4) /* 1 << 36, in flags2 */

static bool offers_mmap(const char *request, ssize_t len)
{
    struct fuse_in_header header;
    struct fuse_init_in init;
    size_t need = sizeof(header) + offsetof(struct fuse_init_in, unused);

    if (len < (ssize_t)need)
        return false;
    memcpy(&header, request, sizeof(header));
    memcpy(&init, request + sizeof(header), need - sizeof(header));
    return header.opcode == FUSE_INIT && (init.flags & FUSE_INIT_EXT) &&
           (init.flags2 & DIRECT_IO_ALLOW_MMAP2);
}

static ssize_t channel_read(int fd, void *buffer, size_t room, void *ctx)
{
    struct fuse_fs *fs = ctx;
    ssize_t len = read(fd, buffer, room);

    if (!fs->is_started)
        fs->is_mmap_direct = offers_mmap(buffer, len);
    return len;
}

/* Add our flag to libfuse's answer to INIT. */
static void ask_mmap(struct iovec *iov, int count)
{
    struct fuse_init_out *init;

    if (count < 2 || iov[1].iov_len < sizeof(*init))
        return;
    init = iov[1].iov_base;
    init->flags |= FUSE_INIT_EXT;
    init->flags2 |= DIRECT_IO_ALLOW_MMAP2;
}

static ssize_t channel_writev(int fd, struct iovec *iov, int count, void *ctx)
{
    struct fuse_fs *fs = ctx;

    if (!fs->is_started) {
        if (fs->is_mmap_direct)
            ask_mmap(iov, count);
        fs->is_started = true;
    }
    return writev(fd, iov, count);
}

int direct_mmap_negotiate(struct fuse_session *fuse)
{
    static const struct fuse_custom_io io = {.read = channel_read,
                                             .writev = channel_writev};

    return fuse_session_custom_io(fuse, &io, fuse_session_fd(fuse)) == 0 ? 0
                                                                         : -1;
}
