/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/channel.h"

#include "mount/direct_mmap.h"
#include "mount/twins.h"

#include <stdio.h>
#include <unistd.h>

/* Read-ahead of absent files counts while it waits, though it takes no thread.
 * At this limit the kernel holds back that of all other files. */
#define MAX_BACKGROUND 512u
#define MINOR_MAX_PAGES 28u /* Linux 4.20: requests may be larger than this: */
#define OLD_REQUEST_PAGES 32u
#define MINOR_NO_COPIES 44u /* Linux 6.16: a page itself is written back */

int channel_mount(struct fuse_session *fuse, const char *point)
{
    if (fuse_session_mount(fuse, point) != 0) {
        fprintf(stderr,
                "capstan: %s: FUSE cannot mount it. The preload library needs "
                "no FUSE: LD_PRELOAD=libcapstan_posix.so ls /capstan\n",
                point);
        return -1;
    }
    return direct_mmap_negotiate(fuse);
}

void channel_want(void *ctx, struct fuse_conn_info *conn)
{
    struct fuse_fs *fs = ctx;
    unsigned want = FUSE_CAP_ATOMIC_O_TRUNC | FUSE_CAP_PARALLEL_DIROPS |
                    FUSE_CAP_AUTO_INVAL_DATA | FUSE_CAP_ASYNC_DIO |
                    FUSE_CAP_HANDLE_KILLPRIV | FUSE_CAP_DONT_MASK;
    unsigned refuse = FUSE_CAP_SPLICE_READ | FUSE_CAP_SPLICE_WRITE |
                      FUSE_CAP_SPLICE_MOVE | FUSE_CAP_WRITEBACK_CACHE |
                      FUSE_CAP_READDIRPLUS | FUSE_CAP_READDIRPLUS_AUTO;

    if (fs->behind != NULL)
        want |= FUSE_CAP_CACHE_SYMLINKS;
    conn->want &= ~refuse;
    conn->want |= want & conn->capable;
    conn->max_write = WORKER_IO_MAX;
    conn->max_read = WORKER_IO_MAX;
    conn->max_background = MAX_BACKGROUND;
    conn->time_gran = 1;
    if (conn->proto_minor < MINOR_MAX_PAGES)
        fs->appends.request_max = OLD_REQUEST_PAGES * (size_t)getpagesize();
    if (conn->proto_minor >= MINOR_NO_COPIES)
        twins_trust_drops(fs->twins);
    if (!fs->is_mmap_direct)
        fs->has_pages = true;
}
