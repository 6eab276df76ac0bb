/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: cachestat(2) tells whether a read's pages are cached. A read
 * with RWF_NOWAIT would tell too, but it starts to fetch them.
 *
 * Possible failure modes are: a kernel before 6.5, or a filter of system calls,
 * refuses cachestat(2), and mincore(2) is asked instead; that fails too, and the
 * pages count as cached.
 */
#include "store/files/cold.h"

#include "base/mem.h"
#include "base/number.h"
#include "base/rng.h"
#include "store/obj.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef SYS_cachestat
#define SYS_cachestat 451
#endif

#define BLOCK 4096u
#define ENTRY_BLOCKS 32u
#define WAYS 16u
#define SET_BYTES ((uint64_t)BLOCK * ENTRY_BLOCKS * WAYS)
#define PROBE_PAGES 32u /* a read's first pages stand for all */
#define STREAK_MIN 64u /* equal answers, after which the kernel is asked less */
#define STREAK_STEP 32u /* reads for each question then */
#define CANARY_LOOK_BYTES ((uint64_t)1 << 20)
#define SMALL_READ ((size_t)64 << 10)

struct miss_set {
    struct miss {
        uint32_t tag;
        uint32_t blocks; /* a bit for each that has missed */
    } ways[WAYS];        /* the latest first */
};

int cold_init(struct cold *cold, struct file_table *files, uint64_t cache_bytes)
{
    cold->files = files;
    cold->has_cachestat = true;
    cold->nsets = greatest(cache_bytes / SET_BYTES, 1);
    cold->sets = mem_calloc(cold->nsets, sizeof(*cold->sets));
    return cold->sets != NULL ? 0 : -ENOMEM;
}

void cold_fini(struct cold *cold)
{
    free(cold->sets);
}

/* --- Asking the kernel --- */

static unsigned count_by_mincore(int fd, uint64_t offset, size_t length)
{
    void *map = mmap(NULL, length, PROT_NONE, MAP_SHARED, fd, (off_t)offset);
    unsigned char pages[PROBE_PAGES] = {0};
    unsigned count;

    if (map == MAP_FAILED)
        return PROBE_PAGES;
    count = mincore(map, length, pages) == 0 ? 0 : PROBE_PAGES;
    munmap(map, length);
    for (unsigned i = 0; i < PROBE_PAGES; i++)
        count += pages[i] & 1;
    return count;
}

/* True if most pages of an extent are cached, or one is known to be dirty: a
 * direct read would wait for its write-back. */
static bool is_cached(struct cold *cold, int fd, uint64_t offset, size_t length)
{
    uint64_t page = (uint64_t)getpagesize();
    uint64_t npages =
        least((offset % page + length - 1) / page + 1, PROBE_PAGES);
    uint64_t range[2] = {offset - offset % page, npages * page};
    struct {
        uint64_t cached, dirty, writeback, evicted[2];
    } pages = {0};

    if (cold->has_cachestat &&
        syscall(SYS_cachestat, fd, range, &pages, 0) != 0)
        cold->has_cachestat = false;
    if (!cold->has_cachestat)
        pages.cached = count_by_mincore(fd, range[0], range[1]);
    return 2 * pages.cached > npages || pages.dirty + pages.writeback > 0;
}

/* As is_cached(), but mostly guesses during a streak: the system call is a tenth
 * of a target's work for a small read. */
static bool seems_cached(struct cold *cold, struct file *file,
                         const struct obj_io *io)
{
    if (++cold->streak > STREAK_MIN && cold->streak % STREAK_STEP != 0 &&
        file->is_cold == cold->was_cold && io->length < SMALL_READ)
        return !file->is_cold;
    file->is_cold = !is_cached(cold, file->fd, io->offset, io->length);
    if (file->is_cold != cold->was_cold)
        cold->streak = 0;
    cold->was_cold = file->is_cold;
    if (!file->is_cold && cold->streak > STREAK_MIN)
        cold->is_losing = false;
    return !file->is_cold;
}

/* --- The table of misses --- */

/* Return the entry of a part of an object. A new one replaces the oldest. */
static struct miss *take_entry(struct cold *cold, uint64_t ino, uint64_t index)
{
    uint64_t key = rng_mix(ino ^ cold->salt) + index;
    struct miss *ways = cold->sets[key % cold->nsets].ways;
    struct miss entry = {.tag = (uint32_t)rng_mix(key)};
    unsigned i = 0;

    while (i < WAYS - 1 && ways[i].tag != entry.tag)
        i++;
    if (ways[i].tag == entry.tag)
        entry = ways[i];
    memmove(ways + 1, ways, i * sizeof(*ways));
    ways[0] = entry;
    return ways;
}

/* Record a read's blocks. @return true if all of them have missed before. */
static bool note_miss(struct cold *cold, const struct obj_io *io)
{
    uint64_t past = (io->offset + io->length - 1) / BLOCK + 1, count;
    bool is_repeat = true;

    for (uint64_t block = io->offset / BLOCK; block < past; block += count) {
        struct miss *entry = take_entry(cold, io->ino, block / ENTRY_BLOCKS);
        uint32_t bits;

        count = least(past - block, ENTRY_BLOCKS - block % ENTRY_BLOCKS);
        bits = UINT32_MAX >> (ENTRY_BLOCKS - count) << block % ENTRY_BLOCKS;
        is_repeat &= (entry->blocks & bits) == bits;
        entry->blocks |= bits;
    }
    return is_repeat;
}

/* --- The canary --- */

/* Clear the table if a second canary in a row has left the cache; one may go by
 * chance. An old canary is given up, since any cache drops a page in the end. */
static void check_canary(struct cold *cold)
{
    const struct file *file = file_table_find(cold->files, cold->canary.ino, 0);

    cold->canary.look_at = cold->missed_bytes + CANARY_LOOK_BYTES;
    if (file == NULL || file->fd < 0) {
        cold->canary.ino = 0;
    } else if (!is_cached(cold, file->fd, cold->canary.offset, 1)) {
        if (cold->is_losing)
            cold->salt = rng_mix(cold->salt + 1);
        cold->is_losing = true;
        cold->canary.ino = 0;
    } else if (cold->missed_bytes >= cold->canary.renew_at) {
        cold->is_losing = false;
        cold->canary.ino = 0;
    }
}

/* Look at the canary from time to time. Without one, cache a page of this miss. */
static void tend_canary(struct cold *cold, int fd, const struct obj_io *io)
{
    cold->missed_bytes += io->length;
    if (cold->canary.io != NULL || cold->missed_bytes < cold->canary.look_at)
        return;
    check_canary(cold);
    if (cold->canary.ino != 0 ||
        posix_fadvise(fd, (off_t)io->offset, 1, POSIX_FADV_WILLNEED) != 0)
        return;
    cold->canary.io = io;
    cold->canary.ino = io->ino;
    cold->canary.offset = io->offset;
    cold->canary.renew_at = cold->missed_bytes + cold->nsets * SET_BYTES / 4;
}

/* True for small reads in order, which need the kernel's read-ahead. */
static bool continues_stream(struct file *file, const struct obj_io *io)
{
    bool follows = file->read_end != 0 && file->read_end - io->offset <= BLOCK;
    bool is_stream = follows && file->has_followed;

    file->read_end = io->offset + io->length;
    file->has_followed = follows;
    return is_stream && io->length < SMALL_READ;
}

bool cold_note_read(struct cold *cold, struct file *file,
                    const struct obj_io *io)
{
    if (cold->sets == NULL || continues_stream(file, io) ||
        seems_cached(cold, file, io))
        return false;
    tend_canary(cold, file->fd, io);
    return !note_miss(cold, io);
}
