/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A full target answers BUSY while movers make room: clients of every release
 * repeat such a request, and movers poll the counters anyway. Where nothing can
 * be released, the first ENOSPC comes 8 s late.
 */
#include "server/data/space.h"

#include "base/log.h"
#include "base/number.h"
#include "store/obj.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

void space_init(struct space *space, int fd)
{
    space->fd = fd;
    space->copies = NULL;
    space->taken = 0;
    space->look_ns = 0;
    atomic_init(&space->is_low, false);
    atomic_init(&space->is_spent, false);
    atomic_init(&space->is_gone, false);
}

bool space_is_removed(const struct space *space)
{
    struct stat st;

    return space->fd >= 0 && fstat(space->fd, &st) == 0 && st.st_nlink == 0;
}

static void look_for_file(struct space *space)
{
    if (space_code(space) == -EIO || !space_is_removed(space))
        return;
    log_error("the directory was removed: nothing is taken any more");
    atomic_store_explicit(&space->is_gone, true, memory_order_relaxed);
    atomic_store_explicit(&space->is_low, true, memory_order_relaxed);
    atomic_store_explicit(&space->is_spent, true, memory_order_relaxed);
}

/* Is less left than is kept, or than a third of what there is at all? A file
 * system that makes its inodes as it needs them says that it has none. */
static bool is_short(uint64_t left, uint64_t total, uint64_t reserve)
{
    return total > 0 && left < (total / 3 < reserve ? total / 3 : reserve);
}

/* The same for bytes or inodes, and one `part`-th of the reserve. */
static bool lacks(const struct statvfs *fs, uint64_t left, unsigned part)
{
    return is_short(left * part, (uint64_t)fs->f_blocks * fs->f_frsize,
                    SPACE_RESERVE) ||
           is_short((uint64_t)fs->f_favail * part, fs->f_files, SPACE_INODES);
}

static uint64_t left_on_all(const struct space *space, const struct statvfs *fs)
{
    uint64_t left = (uint64_t)fs->f_bavail * fs->f_frsize, total, there;

    return space->copies != NULL &&
                   obj_space(space->copies, &total, &there) == 0
               ? least(left, there)
               : left;
}

/* A full device that has room again after a removal must be seen soon, and so
 * must one that fills: hence both a time and an amount. */
static void look(struct space *space)
{
    uint64_t left;
    struct statvfs fs;
    bool is_low;

    look_for_file(space);
    if (space_code(space) == -EIO || fstatvfs(space->fd, &fs) != 0)
        return;
    left = left_on_all(space, &fs);
    is_low = lacks(&fs, left, 1);
    atomic_store_explicit(&space->is_spent, is_low && lacks(&fs, left, 2),
                          memory_order_relaxed);
    if (is_low != space_is_low(space))
        log_warn("%llu MiB and %llu inodes left: data and new names are %s",
                 (unsigned long long)(left >> 20),
                 (unsigned long long)fs.f_favail,
                 is_low ? "refused" : "taken again");
    atomic_store_explicit(&space->is_low, is_low, memory_order_relaxed);
}

uint64_t space_reserve(const struct space *space)
{
    struct statvfs fs;
    uint64_t third;

    if (space->fd < 0 || fstatvfs(space->fd, &fs) != 0)
        return 0;
    third = (uint64_t)fs.f_blocks * fs.f_frsize / 3;
    return third < SPACE_RESERVE ? third : SPACE_RESERVE;
}

uint64_t space_spare(const struct space *space, unsigned part, uint64_t most)
{
    uint64_t total, kept, left;
    struct statvfs fs;

    if (space->fd < 0 || fstatvfs(space->fd, &fs) != 0 || fs.f_blocks == 0)
        return UINT64_MAX / 2;
    total = (uint64_t)fs.f_blocks * fs.f_frsize;
    kept = least(total / 3, SPACE_RESERVE) + least(total / part, most);
    left = left_on_all(space, &fs);
    /* Half the inodes' reserve again stays for names. */
    if (is_short((uint64_t)fs.f_favail / 3 * 2, fs.f_files, SPACE_INODES))
        return 0;
    return left - least(left, kept);
}

void space_inodes(const struct space *space, uint64_t *total_out,
                  uint64_t *free_out)
{
    struct statvfs fs;
    bool is_known = space->fd >= 0 && fstatvfs(space->fd, &fs) == 0;

    *total_out = is_known ? fs.f_files : 0;
    *free_out = is_known ? fs.f_favail : 0;
}

bool space_take(struct space *space, uint64_t bytes, uint64_t now_ns)
{
    if (space->fd < 0)
        return true;
    space->taken += bytes;
    if (space->taken >= SPACE_LOOK_BYTES || now_ns >= space->look_ns) {
        look(space);
        space->taken = 0;
        space->look_ns = now_ns + SPACE_LOOK_NS;
    }
    return !space_is_low(space);
}
