/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a read makes twins, a write-back compares with them and updates
 * them, and the last close frees them. The kernel never reads a page while it
 * writes it.
 *
 * Possible failure modes are:
 *
 * - A page is read again while it is being evicted, or the read of a killed program
 *   ends late. Tickets tell which twin is the newer one.
 *
 * - A page has another client's bytes behind the end that the kernel knows. Linux
 *   zeroes those when it writes the page or extends the file, which is no change.
 *
 * - Older kernels write a copy of a dirty page, and drop the page without waiting
 *   for that. So evicted twins stay until write-back has paused.
 */
#include "mount/twins.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/table.h"

#include <capstan/mount.h>

#include <assert.h>
#include <errno.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#define BYTES_MIN (4u << 20)
#define BYTES_MAX (1u << 30)
#define RUNS_MAX 1024u           /* in one write */
#define RANGE_PAGES 256u         /* that are dropped at once */
#define ROOM_NS (5 * NS_PER_SEC) /* a read waits so long for room */
#define PAUSE_US 100000u
#define PAUSES_MAX 40u

struct twin {
    uint64_t offset;     /* key */
    UT_hash_handle hh;   /* oldest first */
    uint64_t ticket;     /* 0: its page was evicted */
    size_t cut, cut_end; /* the kernel may have zeroed these bytes */
    char *bytes;         /* NULL: zeros */
};

struct twin_file {
    uint64_t ino; /* key */
    UT_hash_handle hh;
    struct twin *twins;
    unsigned users;
    uint64_t size;                 /* the largest that the kernel has got */
    uint64_t drop_begin, drop_end; /* the pages that are being dropped */
    bool has_warned;
};

struct twins {
    struct fuse_session *fuse;
    size_t page, bytes_max;
    pthread_t evictor;
    pthread_mutex_t lock; /* guards the rest, and all twins */
    pthread_cond_t filled, evicting;
    struct twin_file *files;
    uint64_t ticket;
    _Atomic uint64_t nbegun, nended; /* write-backs */
    size_t bytes;
    bool is_ending;
};

/* Take the lock. @return the file, or NULL. */
static struct twin_file *lock_file(struct twins *twins, uint64_t ino)
{
    struct twin_file *file;

    pthread_mutex_lock(&twins->lock);
    HASH_FIND(hh, twins->files, &ino, sizeof(ino), file);
    return file;
}

static struct twin *find(const struct twin_file *file, uint64_t offset)
{
    struct twin *twin;

    HASH_FIND(hh, file->twins, &offset, sizeof(offset), twin);
    return twin;
}

static void forget(struct twins *twins, struct twin_file *file,
                   struct twin *twin)
{
    twins->bytes -= sizeof(*twin) + (twin->bytes != NULL ? twins->page : 0);
    HASH_DEL(file->twins, twin);
    free(twin->bytes);
    free(twin);
}

static void put_file(struct twins *twins, struct twin_file *file)
{
    assert(file != NULL && file->users > 0);
    if (--file->users > 0)
        return;
    while (file->twins != NULL)
        forget(twins, file, file->twins);
    HASH_DEL(twins->files, file);
    free(file);
}

int twins_open(struct twins *twins, uint64_t ino)
{
    struct twin_file *file = lock_file(twins, ino);
    int rc = 0;

    if (file == NULL && (file = mem_calloc(1, sizeof(*file))) != NULL) {
        file->ino = ino;
        HASH_ADD(hh, twins->files, ino, sizeof(ino), file);
    }
    if (file != NULL && file->hh.tbl != NULL) {
        file->users++;
    } else {
        free(file);
        rc = -ENOMEM;
    }
    pthread_mutex_unlock(&twins->lock);
    return rc;
}

void twins_close(struct twins *twins, uint64_t ino)
{
    put_file(twins, lock_file(twins, ino));
    pthread_cond_broadcast(&twins->evicting);
    pthread_mutex_unlock(&twins->lock);
}

void twins_note_size(struct twins *twins, uint64_t ino, uint64_t size,
                     bool is_own)
{
    struct twin_file *file = lock_file(twins, ino);

    if (file != NULL && size > file->size) {
        size_t at = file->size % twins->page;
        struct twin *twin = is_own ? find(file, file->size - at) : NULL;

        if (twin != NULL) {
            twin->cut = at;
            twin->cut_end = twins->page;
        }
        file->size = size;
    }
    pthread_mutex_unlock(&twins->lock);
}

/*
 * Filling.
 */

static bool is_crowded(const struct twins *twins)
{
    return twins->bytes > twins->bytes_max / 4 * 3;
}

/* The pages are locked meanwhile, so those that the evictor needs cannot wait. */
uint64_t twins_begin(struct twins *twins, const struct page_bytes *bytes)
{
    struct twin_file *file = lock_file(twins, bytes->ino);
    uint64_t ticket = 0;

    if (file != NULL) {
        uint64_t until_ns = clock_now(clock_real()) + ROOM_NS;

        ticket = ++twins->ticket;
        file->users++;
        while (twins->bytes > twins->bytes_max &&
               clock_now(clock_real()) < until_ns &&
               (bytes->offset >= file->drop_end ||
                bytes->offset + bytes->size <= file->drop_begin)) {
            worker_busy();
            cond_wait_for(&twins->evicting, &twins->lock, NS_PER_SEC);
        }
        put_file(twins, file);
    }
    pthread_mutex_unlock(&twins->lock);
    return ticket;
}

static struct twin *add(struct twins *twins, struct twin_file *file,
                        uint64_t offset, uint64_t ticket)
{
    struct twin *twin = mem_calloc(1, sizeof(*twin));

    if (twin == NULL)
        return NULL;
    *twin = (struct twin){.offset = offset, .ticket = ticket};
    HASH_ADD(hh, file->twins, offset, sizeof(offset), twin);
    if (twin->hh.tbl == NULL) {
        free(twin);
        return NULL;
    }
    twins->bytes += sizeof(*twin);
    return twin;
}

/* Copy bytes of one page to its twin. @param ticket  0 after a write-back. */
static int fill_page(struct twins *twins, struct twin_file *file,
                     const struct page_bytes *part, uint64_t ticket)
{
    size_t at = part->offset % twins->page, end = at + part->size;
    struct twin *twin = find(file, part->offset - at);

    if (ticket != 0 && part->size == twins->page) {
        if (twin != NULL && twin->ticket > ticket)
            return 0;
        if (twin != NULL)
            forget(twins, file, twin);
        if ((twin = add(twins, file, part->offset, ticket)) == NULL)
            return -ENOMEM;
    }
    if (twin == NULL)
        return 0;
    if (ticket == 0) /* a write-back stops at the end that the kernel knows */
        twin->cut_end = twins->page;
    else if (at > twin->cut)
        twin->cut_end = least(twin->cut_end, at);
    if (ticket == 0 || (at <= twin->cut && twin->cut < end))
        twin->cut = end;
    if (twin->bytes == NULL) {
        if (part->data[0] == 0 &&
            memcmp(part->data, part->data + 1, part->size - 1) == 0)
            return 0;
        if ((twin->bytes = mem_calloc(1, twins->page)) == NULL)
            return -ENOMEM;
        twins->bytes += twins->page;
    }
    memcpy(twin->bytes + at, part->data, part->size);
    return 0;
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

int twins_fill(struct twins *twins, const struct page_bytes *bytes,
               uint64_t ticket)
{
    struct twin_file *file = lock_file(twins, bytes->ino);
    struct page_bytes part;
    int rc = 0;

    for (size_t at = 0; file != NULL && rc == 0 && at < bytes->size;
         at += part.size) {
        part = part_at(twins, bytes, at);
        rc = fill_page(twins, file, &part, ticket);
    }
    if (is_crowded(twins))
        pthread_cond_signal(&twins->filled);
    pthread_mutex_unlock(&twins->lock);
    return rc;
}

/*
 * Writing back.
 */

/* Set a flag for each byte of one page that a program has changed. */
static void compare(const struct twins *twins, struct twin_file *file,
                    const struct page_bytes *part, char *flags)
{
    size_t at = part->offset % twins->page;
    const struct twin *twin = find(file, part->offset - at);

    if (twin == NULL) {
        if (!file->has_warned)
            log_error(
                "inode %#llx: the mapped page at %llu is written whole, which "
                "can undo other clients' writes to it",
                (unsigned long long)part->ino,
                (unsigned long long)part->offset);
        file->has_warned = true;
        memset(flags, 1, part->size);
        return;
    }
    for (size_t i = 0; i < part->size; i++, at++)
        flags[i] =
            part->data[i] != (twin->bytes != NULL ? twin->bytes[at] : 0) &&
            (at < twin->cut || at >= twin->cut_end || part->data[i] != 0);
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
                     struct capstan_file *handle)
{
    struct twin_file *file = lock_file(twins, bytes->ino);
    char *flags = worker_self()->buffer;
    struct page_bytes part;
    int rc;

    if (file == NULL || bytes->size > WORKER_IO_MAX) {
        pthread_mutex_unlock(&twins->lock);
        return -EINVAL;
    }
    twins->nbegun++;
    for (size_t at = 0; at < bytes->size; at += part.size) {
        part = part_at(twins, bytes, at);
        compare(twins, file, &part, flags + at);
    }
    pthread_mutex_unlock(&twins->lock);
    rc = write_flagged(handle, bytes, flags);
    if (rc == 0)
        rc = twins_fill(twins, bytes, 0);
    twins->nended++;
    return rc;
}

/*
 * Evicting. The lock is held, but not while the kernel works.
 */

/* Drop a run of pages from `first` on, and set the tickets of their twins to 0
 * unless they were filled again. */
static void drop_run(struct twins *twins, struct twin_file *file,
                     const struct twin *first)
{
    uint64_t ticket = twins->ticket, begin = first->offset, end = begin;

    for (unsigned i = 0;
         i < RANGE_PAGES && first != NULL && first->offset == end;
         i++, first = first->hh.next)
        end += twins->page;
    file->drop_begin = begin;
    file->drop_end = end;
    pthread_cond_broadcast(&twins->evicting);
    pthread_mutex_unlock(&twins->lock);
    fuse_lowlevel_notify_inval_inode(twins->fuse, file->ino, (off_t)begin,
                                     (off_t)(end - begin));
    pthread_mutex_lock(&twins->lock);
    file->drop_end = 0;
    for (; begin < end; begin += twins->page) {
        struct twin *twin = find(file, begin);

        if (twin != NULL && twin->ticket <= ticket)
            twin->ticket = 0;
    }
}

static void drop_oldest(struct twins *twins, struct twin_file *file)
{
    const struct twin *twin = file->twins;

    for (unsigned left = HASH_COUNT(twin) / 3 + 1; twin != NULL && left > 0;
         left--) {
        uint64_t offset = twin->offset;

        if (twin->ticket != 0)
            drop_run(twins, file, twin);
        twin = find(file, offset);
        twin = twin != NULL ? twin->hh.next : NULL;
    }
}

static void await_pause(struct twins *twins)
{
    for (unsigned i = 0; i < PAUSES_MAX; i++) {
        uint64_t nended = twins->nended;

        pthread_mutex_unlock(&twins->lock);
        usleep(PAUSE_US);
        pthread_mutex_lock(&twins->lock);
        if (twins->nbegun == nended)
            return;
    }
}

/* Free about a third of each file's twins. */
static void evict(struct twins *twins)
{
    struct twin_file *file, *next_file;
    struct twin *twin, *next;

    for (file = twins->files; file != NULL; file = next_file) {
        file->users++;
        drop_oldest(twins, file);
        next_file = file->hh.next;
        put_file(twins, file);
    }
    await_pause(twins);
    for (file = twins->files; file != NULL; file = file->hh.next)
        HASH_ITER (hh, file->twins, twin, next)
            if (twin->ticket == 0)
                forget(twins, file, twin);
    pthread_cond_broadcast(&twins->evicting);
}

static void *run_evictor(void *ctx)
{
    struct twins *twins = ctx;

    pthread_mutex_lock(&twins->lock);
    while (!twins->is_ending) {
        if (is_crowded(twins))
            evict(twins);
        else
            pthread_cond_wait(&twins->filled, &twins->lock);
    }
    pthread_mutex_unlock(&twins->lock);
    return NULL;
}

struct twins *twins_create(struct fuse_session *fuse)
{
    struct twins *twins = mem_calloc(1, sizeof(*twins));
    size_t page = (size_t)getpagesize();
    uint64_t memory = (uint64_t)sysconf(_SC_PHYS_PAGES) * page;
    struct rlimit limit;

    if (twins == NULL)
        return NULL;
    if (getrlimit(RLIMIT_RSS, &limit) == 0)
        memory = least(memory, limit.rlim_cur);
    *twins = (struct twins){
        .fuse = fuse,
        .page = page,
        .bytes_max = greatest(least(memory / 16, BYTES_MAX), BYTES_MIN),
        .lock = PTHREAD_MUTEX_INITIALIZER,
        .filled = PTHREAD_COND_INITIALIZER,
        .evicting = PTHREAD_COND_INITIALIZER};
    if (pthread_create(&twins->evictor, NULL, run_evictor, twins) == 0)
        return twins;
    free(twins);
    return NULL;
}

void twins_destroy(struct twins **twins_p)
{
    struct twins *twins = *twins_p;

    if (twins == NULL)
        return;
    pthread_mutex_lock(&twins->lock);
    twins->is_ending = true;
    pthread_cond_signal(&twins->filled);
    pthread_mutex_unlock(&twins->lock);
    pthread_join(twins->evictor, NULL);
    while (twins->files != NULL)
        put_file(twins, twins->files);
    free(twins);
    *twins_p = NULL;
}
