/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Drops pages that have twins: those that another client has changed, and the oldest
 * ones near the bound.
 *
 * The happy path of a refresh: the reads that began before it end; the pages are read
 * from the servers once more; those that differ from their twins are dropped.
 *
 * Possible failure modes are: a page that is being written back (it is compared
 * again); a server that fails (the pages are dropped unseen). Comparing costs as much
 * as reading, so a file that no mapping has written keeps only its newest pages.
 */
#include "mount/twins_table.h"

#include "base/array.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/number.h"
#include "mount/threads.h"

#include <assert.h>
#include <malloc.h>
#include <string.h>
#include <unistd.h>

#define BATCH 256u /* pages that are compared or dropped at once */
#define NEWEST_BYTES                                                           \
    (4u << 20)        /* stay, of a file that no mapping has written */
#define TRIES_MAX 64u /* to compare a page between its write-backs */
#define KEEP_NS (30 * NS_PER_SEC) /* after the last close */
#define TRIM_NS NS_PER_SEC        /* of rest, before memory is returned */
#define PAUSE_US 100000u
#define PAUSES_MAX 40u

/* Offsets of pages. */
struct page_list {
    uint64_t *offsets;
    size_t count;
};

static void retire(struct twins *twins, struct twin *twin, uint64_t ticket)
{
    if (twin == NULL || twin->ticket == 0 || twin->ticket > ticket)
        return;
    twin->ticket = 0;
    twin->file->nlive--;
    twin_record(twins, twin)->is_dropped = true;
}

static struct byte_range unite(struct byte_range hull, struct byte_range range)
{
    return hull.end == 0 ? range
                         : (struct byte_range){least(hull.begin, range.begin),
                                               greatest(hull.end, range.end)};
}

void twins_drop_locked(struct twins *twins, struct twin_file *file,
                       struct byte_range range)
{
    uint64_t ticket = twins->ticket;

    range.begin = twins_page_of(twins, range.begin);
    if (range.end != FILE_END)
        range.end = twins_page_of(twins, range.end + twins->page - 1);
    file->dropping = unite(file->dropping, range);
    file->dropped = unite(file->dropped, range);
    file->drops++;
    file->users++;
    pthread_cond_broadcast(&twins->moved);
    pthread_mutex_unlock(&twins->lock);
    notify_drop(twins->config.fuse, file->ino, range);
    pthread_mutex_lock(&twins->lock);
    file->users--;
    if (--file->drops == 0)
        file->dropping = (struct byte_range){0, 0};
    if (range.end != FILE_END) {
        for (uint64_t at = range.begin; at < range.end; at += twins->page)
            retire(twins, twin_find(twins, file, at), ticket);
        return;
    }
    for (struct twin *twin = file->twins; twin != NULL; twin = twin->hh.next)
        if (twin->offset >= range.begin)
            retire(twins, twin, ticket);
}

void twins_drop(struct twins *twins, uint64_t ino, struct byte_range range)
{
    struct twin_file *file = twins_lock(twins, ino);

    if (file != NULL)
        twins_drop_locked(twins, file, range);
    pthread_mutex_unlock(&twins->lock);
    if (file == NULL)
        notify_drop(twins->config.fuse, ino, range);
}

static void await_reads(struct twins *twins, const struct twin_file *file)
{
    uint64_t ticket = twins->ticket;

    while (file->reads != NULL && file->reads->ticket <= ticket)
        pthread_cond_wait(&twins->moved, &twins->lock);
}

void twins_await_reads(struct twins *twins, uint64_t ino)
{
    struct twin_file *file = twins_lock(twins, ino);

    if (file != NULL) {
        file->users++;
        await_reads(twins, file);
        file->users--;
    }
    pthread_mutex_unlock(&twins->lock);
}

/* Drop pages, which are sorted, by runs. */
static void drop_listed(struct twins *twins, struct twin_file *file,
                        struct page_list list)
{
    for (size_t first = 0, next; first < list.count; first = next) {
        for (next = first + 1;
             next < list.count && next < first + BATCH &&
             list.offsets[next] == list.offsets[next - 1] + twins->page;
             next++)
            ;
        twins_drop_locked(twins, file,
                          (struct byte_range){list.offsets[first],
                                              list.offsets[next - 1] + 1});
    }
}

static void sort(struct page_list list)
{
    qsort(list.offsets, list.count, sizeof(*list.offsets), array_by_number);
}

/*
 * Comparing. The lock is held, but not while servers or the kernel work.
 */

struct comparison {
    struct twins *twins;
    struct twin_file *file;
    struct capstan_file *handle; /* NULL after a failure */
    char *buffer;                /* BATCH pages */
    uint64_t ticket;             /* later fillings are current */
};

static bool fetch(struct comparison *job, struct page_list batch)
{
    size_t page = job->twins->page, count = 0;
    struct capstan_run runs[BATCH];
    uint64_t done;

    for (size_t i = 0; i < batch.count; i++) {
        if (i > 0 && batch.offsets[i] == batch.offsets[i - 1] + page) {
            runs[count - 1].length += page;
            continue;
        }
        runs[count] = (struct capstan_run){.offset = batch.offsets[i],
                                           .length = page,
                                           .count = 1,
                                           .memory = job->buffer + i * page};
        count++;
    }
    pthread_mutex_unlock(&job->twins->lock);
    memset(job->buffer, 0, batch.count * page);
    if (job->handle != NULL &&
        capstan_file_readv(job->handle, runs, count, &done) != 0)
        job->handle = NULL;
    pthread_mutex_lock(&job->twins->lock);
    return job->handle != NULL;
}

/* Bytes behind the size count too, for a program may extend the file over them. */
static bool differs(const struct comparison *job, const struct twin *twin,
                    const char *fetched)
{
    const struct twins *twins = job->twins;

    return twin_record(twins, twin)->doubt < twins->page ||
           memcmp(twin_bytes(twins, twin), fetched, twins->page) != 0;
}

/* Drop the pages of a batch that differ. It keeps those that changed meanwhile. */
static void compare_once(struct comparison *job, struct page_list *batch,
                         bool is_last)
{
    uint64_t offsets[BATCH], before = job->twins->ticket;
    struct page_list stale = {offsets, 0};
    bool is_fetched = fetch(job, *batch);
    size_t nleft = 0;

    for (size_t i = 0; i < batch->count; i++) {
        const struct twin *twin =
            twin_find(job->twins, job->file, batch->offsets[i]);

        if (twin == NULL || twin->ticket == 0 || twin->ticket > job->ticket ||
            (is_fetched &&
             !differs(job, twin, job->buffer + i * job->twins->page)))
            continue;
        if (is_fetched && !is_last &&
            (twin->writes > 0 || twin->touched > before))
            batch->offsets[nleft++] = twin->offset;
        else
            stale.offsets[stale.count++] = twin->offset;
    }
    batch->count = nleft;
    drop_listed(job->twins, job->file, stale);
}

static void await_write_backs(const struct comparison *job,
                              struct page_list batch)
{
    for (size_t i = 0; i < batch.count; i++) {
        const struct twin *twin;

        while ((twin = twin_find(job->twins, job->file, batch.offsets[i])) !=
                   NULL &&
               twin->writes > 0)
            pthread_cond_wait(&job->twins->moved, &job->twins->lock);
    }
}

static void compare_listed(struct comparison *job, struct page_list list)
{
    for (size_t at = 0; at < list.count; at += BATCH) {
        struct page_list batch = {list.offsets + at,
                                  least(BATCH, list.count - at)};

        for (unsigned tries = 1; batch.count > 0; tries++) {
            await_write_backs(job, batch);
            compare_once(job, &batch, tries == TRIES_MAX);
        }
    }
}

/* List a file's live pages, least recently used first. @return false: no memory. */
static bool list_live(const struct twin_file *file, struct page_list *list_out)
{
    uint64_t (*pairs)[2] = mem_calloc(file->nlive + 1, sizeof(*pairs));
    size_t count = 0;

    if (pairs == NULL)
        return false;
    for (const struct twin *twin = file->twins; twin != NULL;
         twin = twin->hh.next) {
        if (twin->ticket == 0)
            continue;
        pairs[count][0] = twin->touched;
        pairs[count++][1] = twin->offset;
    }
    assert(count == file->nlive);
    qsort(pairs, count, sizeof(*pairs), array_by_number);
    *list_out = (struct page_list){(uint64_t *)pairs, count};
    for (size_t i = 0; i < count; i++)
        list_out->offsets[i] = list_out->offsets[2 * i + 1];
    return true;
}

/* @param only  an offset in the one page to compare; FILE_END: all. */
static void compare_file(struct twins *twins, struct twin_file *file,
                         uint64_t only, struct capstan_file *handle)
{
    struct comparison job = {twins, file, handle, NULL, twins->ticket};
    struct page_list all = {NULL, 0}, old, newest;

    await_reads(twins, file);
    if (file->nlive == 0)
        return;
    job.buffer = malloc(BATCH * twins->page);
    if (job.buffer != NULL && only != FILE_END) {
        only = twins_page_of(twins, only);
        compare_listed(&job, (struct page_list){&only, 1});
    } else if (job.buffer != NULL && list_live(file, &all)) {
        old = (struct page_list){all.offsets, 0};
        if (!file->saved->is_stored && !file->is_inherited)
            old.count =
                all.count - least(all.count, NEWEST_BYTES / twins->page);
        newest =
            (struct page_list){all.offsets + old.count, all.count - old.count};
        sort(old);
        sort(newest);
        drop_listed(twins, file, old);
        compare_listed(&job, newest);
    } else {
        twins_drop_locked(twins, file, WHOLE_FILE);
    }
    free(all.offsets);
    free(job.buffer);
}

void twins_refresh(struct twins *twins, uint64_t ino, bool has_changed,
                   uint64_t padded, struct capstan_file *handle)
{
    struct twin_file *file = twins_lock(twins, ino);

    if (file == NULL || file->updaters == 0) {
        pthread_mutex_unlock(&twins->lock);
        twins_drop(twins, ino, WHOLE_FILE);
        return;
    }
    file->users++;
    has_changed |= file->is_stale;
    file->is_stale = false;
    /* No mapping can write without twins, since the first updater waits for this. */
    if (file->saved->lacks_twins)
        twins_drop_locked(twins, file, WHOLE_FILE);
    else if (has_changed || padded != FILE_END)
        compare_file(twins, file, has_changed ? FILE_END : padded, handle);
    file->saved->lacks_twins = file->is_inherited = false;
    file->users--;
    pthread_mutex_unlock(&twins->lock);
}

void twins_sweep(struct twins *twins, uint64_t ino)
{
    struct twin_file *file = twins_lock(twins, ino);
    struct byte_range doubted = {file != NULL ? file->doubted : FILE_END,
                                 FILE_END};

    if (doubted.begin != FILE_END) {
        file->doubted = FILE_END;
        twins_drop_locked(twins, file, doubted);
    }
    pthread_mutex_unlock(&twins->lock);
}

/*
 * Evicting.
 */

/* Drop the oldest live page, with those that were used next and follow it. */
static void drop_oldest(struct twins *twins, const struct twin *first)
{
    struct byte_range range = {first->offset, first->offset};
    size_t count = 0;

    for (const struct twin *twin = first;
         count < BATCH && twin != NULL && twin->file == first->file &&
         twin->offset == range.end;
         twin = twin->next, count++)
        range.end += twins->page;
    twins_drop_locked(twins, first->file, range);
}

/* Older kernels write a copy of a dirty page, and drop the page without waiting. */
static void await_pause(struct twins *twins)
{
    for (unsigned i = 0; i < PAUSES_MAX && !twins->are_drops_final; i++) {
        uint64_t nended = twins->nended;

        pthread_mutex_unlock(&twins->lock);
        usleep(PAUSE_US);
        pthread_mutex_lock(&twins->lock);
        if (twins->nbegun == nended)
            return;
    }
}

/* Free a part of the twins. Those of dropped pages move to the end of the list, with
 * a `touched` of 0 until they are used again. */
static void evict(struct twins *twins)
{
    struct twin *twin, *next;

    for (size_t left = twins->bound / 4; left > 0 && twins->oldest != NULL;) {
        twin = twins->oldest;
        if (twin->ticket != 0) {
            drop_oldest(twins, twin);
            if (twins->oldest != twin || twin->ticket == 0)
                continue;
        }
        twin_touch(twins, twin);
        twin->touched = twin->ticket;
        left--;
    }
    await_pause(twins);
    for (twin = twins->oldest; twin != NULL; twin = next) {
        next = twin->next;
        if (twin->ticket == 0 && twin->writes == 0 &&
            (twin->touched == 0 || twins->are_drops_final))
            twin_forget(twins, twin);
    }
    pthread_cond_broadcast(&twins->moved);
}

/* Free the files that were closed by then. @return true if closed ones are left. */
static bool expire(struct twins *twins, uint64_t closed_ns)
{
    struct twin_file *file, *next;
    bool has_more = false;

    HASH_ITER (hh, twins->files, file, next) {
        if (file->updaters > 0)
            continue;
        if (file->users == 0 &&
            (file->closed_ns <= closed_ns || file->saved->lacks_twins))
            twins_discard(twins, file);
        else
            has_more = true;
    }
    return has_more;
}

/* Twins are mostly filled by reading ahead, whose buffers stay in the arenas of malloc. */
static void trim_heap(struct twins *twins)
{
    pthread_mutex_unlock(&twins->lock);
    malloc_trim(0);
    pthread_mutex_lock(&twins->lock);
}

static void trim(struct twins *twins)
{
    const struct item_pool before = twins->pool;

    item_pool_trim(&twins->pool, twins->array, sizeof(*twins->array));
    twins->pool = before;
    item_pool_trim(&twins->pool, twins->records, sizeof(*twins->records));
    twins->pool = before;
    item_pool_trim(&twins->pool, twins->bytes, twins->page);
    twins->has_freed = false;
    trim_heap(twins);
}

void *twins_run_evictor(void *ctx)
{
    struct twins *twins = ctx;
    uint64_t due_ns = 0, ticket = 0;

    pthread_mutex_lock(&twins->lock);
    while (!twins->is_ending) {
        uint64_t now = clock_now(clock_real());

        if (twins_are_crowded(twins)) {
            expire(twins, UINT64_MAX);
            if (twins_are_crowded(twins))
                evict(twins);
            trim_heap(twins);
        } else if (now < due_ns) {
            cond_wait_for(&twins->wake, &twins->lock, due_ns - now);
        } else {
            bool has_closed = expire(twins, now - least(now, KEEP_NS));

            if (twins->has_freed && (ticket == twins->ticket ||
                                     twins->pool.count < twins->bound / 4))
                trim(twins);
            ticket = twins->ticket;
            due_ns = now + TRIM_NS;
            if (!has_closed && !twins->has_freed && !twins->is_ending &&
                !twins_are_crowded(twins) && !expire(twins, 0)) {
                twins->is_evictor_idle = true;
                pthread_cond_wait(&twins->wake, &twins->lock);
                twins->is_evictor_idle = false;
            }
        }
    }
    pthread_mutex_unlock(&twins->lock);
    return NULL;
}
