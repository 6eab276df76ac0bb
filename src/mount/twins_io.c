/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps twins in step with the reads, writes and write-backs of their pages.
 *
 * The happy path: a read or a write(2) makes twins, and a write-back compares with
 * them and updates them. The kernel never reads a page while it writes it back.
 *
 * Possible failure modes are:
 *
 * - A page is read again while it is being dropped, or the read of a killed program
 *   ends late. Tickets tell which twin is the newer one.
 *
 * - write(2) fills its pages first, and sends its request later. A page that was
 *   dropped and read in between lacks the bytes. So may a last page that was written
 *   back in between, since Linux zeroes it behind the old size. Such a write leaves
 *   the twins alone, and its pages are dropped.
 */
#include "mount/twins_table.h"

#include "base/array.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/number.h"
#include "mount/threads.h"

#include <capstan/mount.h>

#include <assert.h>
#include <errno.h>
#include <string.h>
#include <utlist.h>

#define RUNS_MAX 1024u           /* in one write */
#define ROOM_NS (5 * NS_PER_SEC) /* a read waits so long for room */
#define PASSING_MIN (32u << 10)  /* smaller writes stay in the cache */
#define WAITING_MAX (WORKERS_MAX / 4)

static bool overlaps(struct byte_range range, const struct page_bytes *bytes)
{
    return range.begin < bytes->offset + bytes->size &&
           bytes->offset < range.end;
}

/* The pages are locked meanwhile, so those that a drop needs cannot wait. */
static void await_room(struct twins *twins, const struct twin_file *file,
                       const struct page_bytes *bytes)
{
    uint64_t until_ns = clock_now(clock_real()) + ROOM_NS;

    twins->nwaiting++;
    while (twins->pool.count > twins->bound && twins->nwaiting <= WAITING_MAX &&
           clock_now(clock_real()) < until_ns &&
           !overlaps(file->dropping, bytes)) {
        worker_busy();
        cond_wait_for(&twins->moved, &twins->lock, NS_PER_SEC);
    }
    twins->nwaiting--;
}

/* Take the lock, and hold the file if it has an updater. Without one, pages are about
 * to lack their twins. */
static struct twin_file *begin_io(struct twins *twins,
                                  const struct page_bytes *bytes, bool fills)
{
    struct twin_file *file = twins_lock(twins, bytes->ino);

    if (file == NULL)
        return NULL;
    if (file->updaters == 0) {
        twins_discard(twins, file);
        return NULL;
    }
    file->users++;
    if (fills)
        await_room(twins, file, bytes);
    return file;
}

/* Return the bytes from `at` to the end of its page. */
static struct page_bytes part_at(const struct twins *twins,
                                 const struct page_bytes *bytes, size_t at)
{
    uint64_t offset = bytes->offset + at;

    return (struct page_bytes){
        bytes->ino, offset,
        least(bytes->size - at, twins->page - offset % twins->page),
        bytes->data + at};
}

/* Copy bytes to their twins. A whole page gets a new one, unless the ticket is 0.
 * @return false: a new one has found no room. */
static bool fill(struct twins *twins, struct twin_file *file,
                 const struct page_bytes *bytes, uint64_t ticket)
{
    struct page_bytes part;
    bool has_room = true;

    for (size_t at = 0; at < bytes->size; at += part.size) {
        struct twin *twin = twin_find(twins, file, bytes->offset + at);
        bool is_new;

        part = part_at(twins, bytes, at);
        is_new = ticket != 0 && part.size == twins->page;
        if (is_new && twin != NULL && twin->ticket > ticket)
            continue;
        if (is_new)
            twin = twin_need(twins, file, part.offset, ticket);
        has_room &= twin != NULL || !is_new;
        if (twin == NULL)
            continue;
        memcpy(twin_bytes(twins, twin) + (part.offset - twin->offset),
               part.data, part.size);
        if (is_new)
            twin_commit(twins, twin);
        else
            twin_touch(twins, twin);
    }
    return has_room;
}

/*
 * Reads.
 */

void twins_begin_read(struct twins *twins, const struct page_bytes *pages,
                      struct twin_io *io)
{
    *io = (struct twin_io){.file = NULL};
    if (twins->nfiles == 0)
        return;
    io->file = begin_io(twins, pages, true);
    if (io->file != NULL) {
        io->ticket = ++twins->ticket;
        DL_APPEND(io->file->reads, io);
    }
    pthread_mutex_unlock(&twins->lock);
}

/* Until the kernel has the new size, it may zero what lies behind the old one. */
static void doubt_read(struct twins *twins, struct twin_file *file,
                       const struct page_bytes *pages)
{
    uint64_t from = greatest(twins_old_size(file), pages->offset);

    for (uint64_t at = from; at < pages->offset + pages->size;
         at = twins_page_of(twins, at) + twins->page) {
        const struct twin *twin = twin_find(twins, file, at);

        if (twin != NULL && twin_doubt_rest(twins, twin, at))
            file->doubted = least(file->doubted, at);
    }
}

bool twins_end_read(struct twins *twins, struct twin_io *io,
                    const struct page_bytes *pages, char *buffer, size_t done,
                    uint64_t limit)
{
    size_t kept = least(done, limit - least(limit, pages->offset));
    bool has_room = true;

    if (io->file == NULL)
        return true;
    assert(pages->data == buffer || buffer == NULL);
    pthread_mutex_lock(&twins->lock);
    if (buffer != NULL) {
        io->file->is_stale |= !array_is_zero(buffer + kept, done - kept);
        memset(buffer + kept, 0, pages->size - kept);
        has_room = fill(twins, io->file, pages, io->ticket);
        doubt_read(twins, io->file, pages);
    }
    DL_DELETE(io->file->reads, io);
    io->file->users--;
    pthread_cond_broadcast(&twins->moved);
    pthread_mutex_unlock(&twins->lock);
    return has_room;
}

/*
 * Writes. The kernel lets one at a time into a file, apart from those of O_DIRECT.
 */

/* Any cached page may be mapped, and dirty. */
static bool extends_cached_page(const struct twins *twins,
                                const struct twin_file *file,
                                const struct page_bytes *bytes)
{
    const struct twin *last = twin_find(twins, file, twins_old_size(file));

    return last != NULL && last->ticket != 0 &&
           bytes->offset + bytes->size > twins_old_size(file) &&
           bytes->offset < last->offset + twins->page;
}

struct twin_exposure twins_exposed(struct twins *twins,
                                   const struct page_bytes *bytes)
{
    struct twin_exposure exposure = {};
    const struct twin_file *file;
    const struct twin *last;
    uint64_t size;

    if (twins->nfiles == 0 || !twins->are_drops_final)
        return exposure;
    file = twins_lock(twins, bytes->ino);
    size = file != NULL ? twins_old_size(file) : 0;
    last = size % twins->page != 0 ? twin_find(twins, file, size) : NULL;
    if (last != NULL && (last->ticket != 0 || overlaps(file->dropped, bytes)))
        exposure = (struct twin_exposure){
            {greatest(size, bytes->offset),
             least(last->offset + twins->page, bytes->offset + bytes->size)},
            last->ticket,
            ++twins->ticket};
    pthread_mutex_unlock(&twins->lock);
    return exposure;
}

/* Return the whole pages of a large write if none has a twin, for then none is mapped. */
static struct byte_range passing_part(const struct twins *twins,
                                      const struct twin_file *file,
                                      const struct page_bytes *bytes)
{
    struct byte_range range = {
        twins_page_of(twins, bytes->offset + twins->page - 1),
        twins_page_of(twins, bytes->offset + bytes->size)};
    bool may_pass = bytes->size >= PASSING_MIN && range.begin < range.end &&
                    file->reads == NULL;

    for (uint64_t at = range.begin; may_pass && at < range.end;
         at += twins->page)
        may_pass = twin_find(twins, file, at) == NULL;
    return may_pass ? range : (struct byte_range){0, 0};
}

void twins_begin_write(struct twins *twins, const struct page_bytes *bytes,
                       enum twins_write how, struct twin_io *io)
{
    struct twin_file *file;

    *io = (struct twin_io){.is_cached = how != TWINS_DIRECT};
    if (twins->nfiles == 0)
        return;
    file = io->file = begin_io(twins, bytes, io->is_cached);
    if (file != NULL) {
        file->is_written = true;
        io->ticket = ++twins->ticket;
        io->is_filled = how >= TWINS_CACHED &&
                        !overlaps(file->dropped, bytes) &&
                        !extends_cached_page(twins, file, bytes);
        if (io->is_filled && how == TWINS_PASSING)
            io->passing = passing_part(twins, file, bytes);
        if (io->is_filled)
            io->is_filled =
                fill(twins, file, bytes, io->passing.end != 0 ? 0 : io->ticket);
    }
    pthread_mutex_unlock(&twins->lock);
}

/* Return the pages of a write that may be in the cache. A cached write holds the lock
 * of its last page if that was not there. */
static struct byte_range cached_part(const struct twins *twins,
                                     const struct twin_io *io,
                                     const struct page_bytes *bytes)
{
    struct byte_range range = {0, 0};
    struct page_bytes part;

    for (size_t at = 0; at < bytes->size; at += part.size) {
        const struct twin *twin =
            twin_find(twins, io->file, bytes->offset + at);

        part = part_at(twins, bytes, at);
        if ((twin == NULL || twin->ticket == 0) && io->file->reads == NULL &&
            (!io->is_cached || part.size < twins->page))
            continue;
        if (range.end == 0)
            range.begin = part.offset;
        range.end = part.offset + part.size;
    }
    return range;
}

struct byte_range twins_end_write(struct twins *twins, struct twin_io *io,
                                  const struct page_bytes *bytes, bool is_done)
{
    struct twin_file *file = io->file;
    struct byte_range range = {0, 0};

    if (file == NULL)
        return range;
    pthread_mutex_lock(&twins->lock);
    file->is_stale |= !is_done;
    if (!io->is_filled || overlaps(file->dropped, bytes))
        range = cached_part(twins, io, bytes);
    else if (io->passing.end != 0) /* they may have been read again */
        range =
            cached_part(twins, &(struct twin_io){.file = file},
                        &(struct page_bytes){
                            file->ino, io->passing.begin,
                            io->passing.end - io->passing.begin, bytes->data});
    file->dropped = file->dropping;
    file->users--;
    pthread_mutex_unlock(&twins->lock);
    return range;
}

/*
 * Write-backs.
 */

/* True if each page has a twin. One that is written whole could undo others' writes. */
static bool has_twins(const struct twins *twins, const struct twin_file *file,
                      const struct page_bytes *bytes)
{
    for (uint64_t at = twins_page_of(twins, bytes->offset);
         at < bytes->offset + bytes->size; at += twins->page) {
        if (twin_find(twins, file, at) != NULL)
            continue;
        log_error(
            "inode %#llx: the mapped page at %llu has no copy to compare with, "
            "so its stores are refused: repeat them",
            (unsigned long long)bytes->ino, (unsigned long long)at);
        return false;
    }
    return true;
}

/* Set a flag for each byte of one page that a program has changed. */
static void compare(const struct twins *twins, const struct twin *twin,
                    const struct page_bytes *part, char *flags)
{
    size_t at = part->offset - twin->offset;
    const char *old = twin_bytes(twins, twin) + at;

    for (size_t i = 0; i < part->size; i++)
        flags[i] = part->data[i] != old[i];
    for (size_t i = greatest(twin_record(twins, twin)->doubt, at) - at;
         i < part->size; i++)
        flags[i] &= part->data[i] != 0;
}

/* Hold or release the twins of a write-back, and compare if there are flags.
 * @return true if the last page is in doubt: a write-back stops at the kernel's size. */
static bool hold_twins(struct twins *twins, struct twin_file *file,
                       const struct page_bytes *bytes, char *flags)
{
    struct page_bytes part;
    bool is_doubted = false;

    for (size_t at = 0; at < bytes->size; at += part.size) {
        struct twin *twin = twin_find(twins, file, bytes->offset + at);

        part = part_at(twins, bytes, at);
        if (flags == NULL) {
            if (twin != NULL && twin->writes > 0) {
                twin->writes--;
                twin->written = twins->ticket;
            }
        } else if (twin == NULL) {
            memset(flags + at, 0, part.size);
        } else {
            twin->writes++;
            twin_record(twins, twin)->is_stored = true;
            compare(twins, twin, &part, flags + at);
            is_doubted = twin_doubt_rest(twins, twin, part.offset + part.size);
        }
    }
    return is_doubted;
}

bool twins_are_written_back(struct twins *twins, uint64_t ino, uint64_t offset,
                            uint64_t ticket)
{
    const struct twin_file *file = twins_lock(twins, ino);
    const struct twin *twin =
        file != NULL ? twin_find(twins, file, offset) : NULL;
    bool are = twin != NULL && (twin->writes > 0 || twin->written >= ticket);

    pthread_mutex_unlock(&twins->lock);
    return are;
}

/* Add an extent to a run, if it has that run's length and stride. */
static bool extend(struct capstan_run *run, uint64_t offset, uint64_t length)
{
    if (run->count == 1)
        run->mem_stride = (int64_t)(run->stride = offset - run->offset);
    if (length != run->length ||
        offset != run->offset + run->count * run->stride)
        return false;
    run->count++;
    return true;
}

static int write_flagged(struct capstan_file *handle,
                         const struct page_bytes *bytes, const char *flags)
{
    struct capstan_run runs[RUNS_MAX];
    size_t count = 0;

    for (size_t at = 0, length; at < bytes->size; at += length + 1) {
        length = strnlen(flags + at, bytes->size - at);
        if (length == 0 ||
            (count > 0 && extend(&runs[count - 1], bytes->offset + at, length)))
            continue;
        if (count == RUNS_MAX) {
            int rc = capstan_file_writev_back(handle, runs, count);

            if (rc != 0)
                return rc;
            count = 0;
        }
        runs[count] = (struct capstan_run){
            .offset = bytes->offset + at,
            .length = length,
            .count = 1,
            .memory = (void *)(uintptr_t)(bytes->data + at)};
        count++;
    }
    return count > 0 ? capstan_file_writev_back(handle, runs, count) : 0;
}

int twins_write_back(struct twins *twins, const struct page_bytes *bytes,
                     struct capstan_file *handle, char *flags)
{
    struct twin_file *file = twins_lock(twins, bytes->ino);
    bool is_doubted, is_whole;
    int rc;

    if (file == NULL) {
        pthread_mutex_unlock(&twins->lock);
        return -EINVAL;
    }
    file->users++;
    file->saved->is_stored = true;
    twins->nbegun++;
    is_whole = has_twins(twins, file, bytes);
    is_doubted = hold_twins(twins, file, bytes, flags);
    pthread_mutex_unlock(&twins->lock);
    rc = write_flagged(handle, bytes, flags);
    pthread_mutex_lock(&twins->lock);
    if (rc == 0)
        fill(twins, file, bytes, 0);
    hold_twins(twins, file, bytes, NULL);
    twins->nended++;
    file->users--;
    pthread_cond_broadcast(&twins->moved);
    pthread_mutex_unlock(&twins->lock);
    return rc != 0 ? rc : is_whole ? is_doubted : -EIO;
}
