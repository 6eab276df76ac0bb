/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Write-behind, for files with the hint capstan_write_behind.
 *
 * The happy path: a small blocking write of one rank is copied into the file's
 * open batch, where neighbours become one run, and returns. A batch goes to the
 * driver's background as one list when it is full, or at the next tick of the
 * background's thread. The batches of a file form a ring, and a write waits for
 * the oldest when all are under way.
 *
 * Transfers end in any order, so no two deferred writes overlap. A write that
 * would overlap one drains the file first, as do reads, calls about the size, and
 * all collective calls (face_drain).
 *
 * Locks: the file's lock guards its batches. The thread holds list_lock, and only
 * tries a file's lock.
 *
 * Possible failure modes are: no memory, or the process has all its batches (the
 * write is not deferred); a transfer fails (its bytes are lost, so each later
 * access, sync and close of the handle fails); a child of fork inherits deferred
 * writes (they are its parent's to send, so its accesses fail).
 */
#include "face.h"

#include "base/clock.h"
#include "base/mem.h"

#include <string.h>
#include <utlist.h>

#define SMALL_MAX (128u << 10) /* bytes of a write that is deferred */
#define BATCH_BYTES (1u << 20)
#define BATCH_RUNS 512u
#define PROCESS_BATCHES 64u
#define TICK_US 10000u

struct behind_batch {
    struct adio_io *io;  /* NULL: it is open, or empty */
    uint64_t low, high;  /* all runs lie between these offsets */
    size_t nruns, bytes; /* each run is one block */
    struct run runs[BATCH_RUNS];
    uint8_t data[BATCH_BYTES];
};

static pthread_mutex_t list_lock = PTHREAD_MUTEX_INITIALIZER;
static struct face_file *listed; /* the files that have batches */
static unsigned nbatches;        /* of the process; atomic */

static void keep_error(struct face_file *face, const struct adio_error *error)
{
    if (error->code != 0 && face->behind.error.code == 0)
        face_refuse(&face->behind.error, error->code,
                    "a deferred write was lost (capstan_write_behind): %s",
                    error->text);
}

static bool is_inherited(struct face_file *face)
{
    return face->adio->driver->is_inherited(face->adio);
}

/* --- Batches --- */

/* Submit the open batch, if it has bytes. The oldest batch is the next to open. */
static void send_open(struct face_file *face)
{
    struct face_behind *behind = &face->behind;
    struct behind_batch *batch = behind->ring[behind->open];
    struct adio_error error = {0};

    if (batch == NULL || batch->nruns == 0 || batch->io != NULL)
        return;
    if (face->adio->driver->submit(face->adio, COLL_WRITE, batch->runs,
                                   batch->nruns, NULL, NULL, &batch->io,
                                   &error) != 0)
        batch->nruns = batch->bytes = 0;
    keep_error(face, &error);
    behind->open = (behind->open + 1) % FACE_BEHIND_BATCHES;
}

/* Empty a batch if its transfer has ended. @return false: it is under way. */
static bool reap(struct face_file *face, struct behind_batch *batch)
{
    struct adio_file *adio = face->adio;
    struct adio_error error;
    uint64_t bytes;
    bool is_done;

    if (batch == NULL || batch->io == NULL)
        return true;
    error.code = 0;
    adio->driver->test(adio, &batch->io, &is_done, &bytes, &error);
    if (!is_done)
        return false;
    keep_error(face, &error);
    adio->is_dirty = true; /* another thread may have synced meanwhile */
    batch->nruns = batch->bytes = 0;
    return true;
}

static void await(struct face_file *face, struct behind_batch *batch)
{
    while (!reap(face, batch))
        face->adio->driver->idle(face->adio);
}

/* Free a file's batches, which are empty. Under list_lock. */
static void release(struct face_file *face)
{
    for (unsigned i = 0; i < FACE_BEHIND_BATCHES; i++) {
        if (face->behind.ring[i] != NULL)
            __atomic_sub_fetch(&nbatches, 1, __ATOMIC_RELAXED);
        free(face->behind.ring[i]);
        face->behind.ring[i] = NULL;
    }
    DL_DELETE2(listed, face, behind.prev, behind.next);
    face->behind.is_listed = false;
}

/* --- The background's thread --- */

/* Send what a file has, or free its batches if it has been idle for a tick. */
static void tick(struct face_file *face)
{
    struct face_behind *behind = &face->behind;
    bool is_idle = !behind->has_grown;

    behind->has_grown = false;
    send_open(face);
    for (unsigned i = 0; i < FACE_BEHIND_BATCHES && is_idle; i++)
        is_idle = reap(face, behind->ring[i]);
    if (is_idle)
        release(face);
}

/* As adio_step_fn. */
static uint32_t step_in_background(void)
{
    static uint64_t due_ns; /* 0: no tick is planned */
    uint64_t now = clock_now(clock_real());
    struct face_file *face, *next;
    bool is_due = due_ns != 0 && now >= due_ns;

    if (now < due_ns)
        return (uint32_t)((due_ns - now) / NS_PER_US) + 1;
    pthread_mutex_lock(&list_lock);
    DL_FOREACH_SAFE2 (listed, face, next, behind.next) {
        if (!is_due || pthread_mutex_trylock(&face->lock) != 0)
            continue;
        if (!is_inherited(face))
            tick(face);
        pthread_mutex_unlock(&face->lock);
    }
    due_ns = listed != NULL ? now + TICK_US * NS_PER_US : 0;
    pthread_mutex_unlock(&list_lock);
    return due_ns != 0 ? TICK_US : 0;
}

static void lock_list(void)
{
    pthread_mutex_lock(&list_lock);
}

static void unlock_list(void)
{
    pthread_mutex_unlock(&list_lock);
}

/* A child must not inherit a file's lock from the middle of a tick. */
static void watch_forks(void)
{
    pthread_atfork(lock_list, unlock_list, unlock_list);
}

static void enlist(struct face_file *face)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, watch_forks);
    lock_list();
    DL_APPEND2(listed, face, behind.prev, behind.next);
    unlock_list();
    face->behind.is_listed = true;
    adio_step_in_background(step_in_background);
}

/* --- Writes --- */

/* @return NULL if the process has all its batches, or no memory. */
static struct behind_batch *batch_create(void)
{
    struct behind_batch *batch = NULL;

    if (__atomic_add_fetch(&nbatches, 1, __ATOMIC_RELAXED) <= PROCESS_BATCHES)
        batch = mem_grow(NULL, 1, sizeof(*batch));
    if (batch != NULL)
        memset(batch, 0, offsetof(struct behind_batch, runs));
    else
        __atomic_sub_fetch(&nbatches, 1, __ATOMIC_RELAXED);
    return batch;
}

/* Return the open batch with room for a write, or NULL if there can be none. */
static struct behind_batch *find_room(struct face_file *face, uint64_t bytes,
                                      uint64_t blocks)
{
    struct face_behind *behind = &face->behind;
    struct behind_batch *batch = behind->ring[behind->open];

    if (batch != NULL && (batch->bytes + bytes > BATCH_BYTES ||
                          batch->nruns + blocks > BATCH_RUNS))
        send_open(face);
    await(face, behind->ring[behind->open]);
    if (behind->ring[behind->open] == NULL)
        behind->ring[behind->open] = batch_create();
    return behind->ring[behind->open];
}

static void add_block(struct behind_batch *batch, uint64_t offset,
                      uint64_t length, uint64_t mem)
{
    uint8_t *copy = batch->data + batch->bytes;
    bool is_first = batch->nruns == 0;

    memcpy(copy, (const void *)(uintptr_t)mem, length);
    batch->bytes += length;
    if (!is_first && run_end(&batch->runs[batch->nruns - 1]) == offset)
        batch->runs[batch->nruns - 1].length += length;
    else
        batch->runs[batch->nruns++] = (struct run){.offset = offset,
                                                   .length = length,
                                                   .count = 1,
                                                   .mem = (uintptr_t)copy};
    if (is_first || offset < batch->low)
        batch->low = offset;
    if (is_first || offset + length > batch->high)
        batch->high = offset + length;
}

bool face_behind_take(struct face_file *face, const struct run_list *list)
{
    const struct adio_file *adio = face->adio;
    struct behind_batch *batch;
    uint64_t blocks = 0;

    if (!adio->hints.is_writing_behind || adio->is_atomic || list->nruns == 0 ||
        list->bytes > SMALL_MAX || adio->driver->submit == NULL ||
        is_inherited(face))
        return false;
    for (size_t i = 0; i < list->nruns; i++)
        blocks += list->runs[i].count;
    batch = blocks <= BATCH_RUNS ? find_room(face, list->bytes, blocks) : NULL;
    if (batch == NULL)
        return false;
    for (const struct run *run = list->runs; run < list->runs + list->nruns;
         run++)
        for (uint64_t i = 0; i < run->count; i++)
            add_block(batch, run->offset + i * run->stride, run->length,
                      run->mem + i * (uint64_t)run->mem_stride);
    face->behind.has_grown = true;
    if (!face->behind.is_listed)
        enlist(face);
    return true;
}

/* --- Order --- */

static bool has_bytes(const struct behind_batch *batch, uint64_t low,
                      uint64_t high)
{
    if (batch == NULL || low >= batch->high || high <= batch->low)
        return false;
    for (size_t i = 0; i < batch->nruns; i++)
        if (low < run_end(&batch->runs[i]) && high > batch->runs[i].offset)
            return true;
    return false;
}

/* True if a deferred write has bytes between two offsets. */
static bool is_deferred(const struct face_file *face, uint64_t low,
                        uint64_t high)
{
    for (unsigned i = 0; i < FACE_BEHIND_BATCHES; i++)
        if (has_bytes(face->behind.ring[i], low, high))
            return true;
    return false;
}

static void drain(struct face_file *face)
{
    if (is_inherited(face)) {
        if (is_deferred(face, 0, UINT64_MAX))
            face_refuse(
                &face->behind.error, -EPERM,
                "%s: the parent had deferred writes when it forked: call "
                "MPI_File_sync before fork",
                face->adio->display);
    } else {
        send_open(face);
        for (unsigned i = 0; i < FACE_BEHIND_BATCHES; i++)
            await(face, face->behind.ring[i]);
    }
    lock_list();
    release(face);
    unlock_list();
}

static int report(const struct face_file *face, struct adio_error *error)
{
    if (face->behind.error.code != 0 && error->code == 0)
        *error = face->behind.error;
    return error->code;
}

int face_behind_drain(struct face_file *face, struct adio_error *error)
{
    if (face->behind.is_listed)
        drain(face);
    return report(face, error);
}

int face_behind_order(struct face_file *face, enum coll_verb verb,
                      const struct run_list *list, struct adio_error *error)
{
    bool must_drain = verb == COLL_READ;

    for (size_t i = 0; i < list->nruns && face->behind.is_listed && !must_drain;
         i++)
        must_drain =
            is_deferred(face, list->runs[i].offset, run_end(&list->runs[i]));
    return must_drain ? face_behind_drain(face, error) : report(face, error);
}
