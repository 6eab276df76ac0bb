/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reserved storage is an "unwritten" extent of the FIEMAP ioctl: see Linux's
 * Documentation/filesystems/fiemap.rst.
 */
#include "store/files/reserved.h"

#include <linux/fiemap.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/vfs.h>
#include <unistd.h>

#define EXTENTS 64u /* of one call */

/*
 * True if the file's unwritten extents may be from fallocate(2). XFS also
 * preallocates by itself behind a growing file, and takes that back.
 */
static bool may_have_reserved(int fd)
{
    struct fsxattr flags;
    struct statfs system;

    return fstatfs(fd, &system) != 0 || system.f_type != XFS_SUPER_MAGIC ||
           (ioctl(fd, FS_IOC_FSGETXATTR, &flags) == 0 &&
            (flags.fsx_xflags & FS_XFLAG_PREALLOC) != 0);
}

/* Look for a reserved range in one FIEMAP batch, and move *offset past it.
 * @return false: there are no more. */
static bool search(int fd, uint64_t *offset, struct obj_range *found)
{
    union {
        struct fiemap map;
        char room[sizeof(struct fiemap) +
                  EXTENTS * sizeof(struct fiemap_extent)];
    } call = {.room = {0}};

    call.map.fm_start = *offset;
    call.map.fm_length = FIEMAP_MAX_OFFSET - *offset;
    call.map.fm_extent_count = EXTENTS;
    if (ioctl(fd, FS_IOC_FIEMAP, &call.map) != 0)
        return false;
    for (unsigned i = 0; i < call.map.fm_mapped_extents; i++) {
        const struct fiemap_extent *extent = &call.map.fm_extents[i];
        uint64_t from =
            extent->fe_logical > *offset ? extent->fe_logical : *offset;

        *offset = extent->fe_logical + extent->fe_length;
        if (found->to != 0 && found->to == from)
            found->to = *offset;
        else if (found->to == 0 && (extent->fe_flags & FIEMAP_EXTENT_UNWRITTEN))
            *found = (struct obj_range){from, *offset};
    }
    return call.map.fm_mapped_extents == EXTENTS;
}

struct obj_range reserved_find(int fd, uint64_t offset)
{
    struct obj_range found = {0, 0};
    bool has_more = may_have_reserved(fd);

    while (has_more && found.to == 0)
        has_more = search(fd, &offset, &found);
    return found;
}

/* SEEK_HOLE takes reserved ranges for holes, and tmpfs shows them only in st_blocks.
 * While ext4 writes a file's last block, the rest of that block looks reserved. */
uint64_t reserved_find_hole(int fd, const struct stat *st, uint64_t offset)
{
    uint64_t size = (uint64_t)st->st_size;
    struct obj_range reserved;
    off_t hole;

    if (offset < size && (uint64_t)st->st_blocks * 512 >= size)
        return size;
    hole = lseek(fd, (off_t)offset, SEEK_HOLE);
    if (hole > 0 && (uint64_t)hole > offset)
        return (uint64_t)hole;
    reserved = reserved_find(fd, offset);
    if (reserved.to > size && reserved.to - size < (uint64_t)st->st_blksize)
        reserved.to = size;
    return reserved.from == offset && reserved.to > offset ? reserved.to
                                                           : offset;
}
