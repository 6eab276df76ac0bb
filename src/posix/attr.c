/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One table of types, read both ways.
 */
#include "posix/attr.h"

#include "base/clock.h"

#include <capstan/upkeep.h>

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#define SECTOR 512u     /* of st_blocks */
#define BLOCK 4096u     /* of statvfs */
#define NAME_LEN_MAX 255

static const struct {
    enum capstan_type ours;
    mode_t theirs;
} types[] = {
    {CAPSTAN_FILE, S_IFREG},    {CAPSTAN_DIRECTORY, S_IFDIR},
    {CAPSTAN_SYMLINK, S_IFLNK}, {CAPSTAN_FIFO, S_IFIFO},
    {CAPSTAN_SOCKET, S_IFSOCK}, {CAPSTAN_CHAR, S_IFCHR},
    {CAPSTAN_BLOCK, S_IFBLK},
};

#define TYPES (sizeof(types) / sizeof(types[0]))

mode_t attr_type(enum capstan_type type)
{
    for (size_t i = 0; i < TYPES; i++)
        if (types[i].ours == type)
            return types[i].theirs;
    return S_IFREG;
}

enum capstan_type attr_type_of(mode_t mode)
{
    for (size_t i = 0; i < TYPES; i++)
        if (types[i].theirs == (mode & S_IFMT))
            return types[i].ours;
    return CAPSTAN_FILE;
}

unsigned attr_access(int flags)
{
    switch (flags & O_ACCMODE) {
    case O_WRONLY:
        return CAPSTAN_OPEN_WRITE;
    case O_RDWR:
        return CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE;
    default:
        return CAPSTAN_OPEN_READ;
    }
}

void attr_set(struct stat *attr_out, const struct capstan_stat *stat,
              enum attr_io_size io_size)
{
    /* Linux's read-ahead would fetch a small file in three steps. */
    if (io_size == ATTR_IO_PAGES && stat->size <= ATTR_SMALL_BYTES)
        io_size = ATTR_IO_DAEMON;
    /* glibc lists into a buffer of this size, which Linux allocates anew for each call. */
    if (stat->type == CAPSTAN_DIRECTORY)
        io_size = ATTR_IO_DAEMON;
    else if (stat->type != CAPSTAN_FILE || stat->size == 0)
        io_size = ATTR_IO_WRITES;
    *attr_out = (struct stat){
        .st_ino = stat->ino,
        .st_mode = attr_type(stat->type) | (stat->mode & 07777),
        .st_nlink = stat->nlink,
        .st_uid = stat->uid,
        .st_gid = stat->gid,
        .st_rdev = stat->rdev,
        .st_size = (off_t)stat->size,
        .st_blksize = io_size,
        .st_blocks = (blkcnt_t)((stat->size + SECTOR - 1) / SECTOR),
        .st_atim = clock_timespec(stat->atime_ns),
        .st_mtim = clock_timespec(stat->mtime_ns),
        .st_ctim = clock_timespec(stat->ctime_ns),
    };
}

/* Show the limit of the project that has least left, if any has a limit. */
static void narrow(const struct capstan_quota *projects, size_t count,
                   enum capstan_quota_resource what, uint64_t *total_inout,
                   uint64_t *free_inout)
{
    uint64_t least = UINT64_MAX;

    for (size_t i = 0; i < count; i++) {
        uint64_t limit = projects[i].limit[what], used = projects[i].used[what];
        uint64_t left = used < limit ? limit - used : 0;

        if (limit != 0 && left < least) {
            *total_inout = limit;
            *free_inout = least = left;
        }
    }
}

int attr_statvfs(struct capstan_session *session, uint64_t ino,
                 struct statvfs *out)
{
    struct capstan_quota *projects = NULL;
    struct capstan_statfs space;
    struct capstan_inodes inodes;
    uint64_t room;
    size_t count = 0;
    int rc = capstan_statfs_inodes(session, &space, &inodes);

    if (rc != 0)
        return rc;
    if (space.silent == 0) /* or this could wait; a failure leaves no project */
        capstan_quota_list(session, CAPSTAN_QUOTA_PROJECT, ino, &projects,
                           &count);
    room = space.free_bytes;
    narrow(projects, count, CAPSTAN_QUOTA_BYTES, &space.total_bytes,
           &space.free_bytes);
    narrow(projects, count, CAPSTAN_QUOTA_FILES, &inodes.total, &inodes.free);
    free(projects);
    memset(out, 0, sizeof(*out));
    out->f_bsize = BLOCK;
    out->f_frsize = BLOCK;
    out->f_blocks = space.total_bytes / BLOCK;
    out->f_bfree = space.free_bytes / BLOCK;
    out->f_bavail = room < space.free_bytes ? room / BLOCK : out->f_bfree;
    out->f_files = inodes.total;
    out->f_ffree = out->f_favail = inodes.free;
    out->f_namemax = NAME_LEN_MAX;
    return 0;
}
