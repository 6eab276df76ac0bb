/* SPDX-License-Identifier: BSD-3-Clause */
/* Do nothing, so is_mmap_direct stays false: for libfuse before 3.13, which
 * hides the INIT exchange, and for headers of Linux before 5.17. */
#include "mount/direct_mmap.h"

int direct_mmap_negotiate(struct fuse_session *fuse)
{
    return 0;
}
