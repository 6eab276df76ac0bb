/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Write-behind, for files with the hint capstan_write_behind. MPI_MODE_UNIQUE_OPEN
 * makes that the default for a file of one rank.
 *
 * The happy path: a small blocking write of one rank is copied into the file's
 * open batch, where neighbours become one run, and returns. A batch goes to the
 * driver's background as one list when it is full, or at the next tick of the
 * background's thread. The batches of a file form a ring, and a write waits for
 * the oldest when all are under way.
 *
 * Transfers end in any order, so no two deferred writes overlap. A write that
 * would overlap one drains the file first, as do reads, calls about the size, and
 * all collective calls (face_drain). That holds across all handles that the process
 * has of one inode: PnetCDF has two. A fork and exit() drain all files.
 *
 * HDF5 and PnetCDF take a write for visible to other ranks after a barrier, which
 * we do not see, and so may any program. So nothing is deferred for a file that
 * ranks share, unless the program's own MPI_Info promises to sync (until_sync).
 *
 * For the same reason the hint is otherwise off. Recent releases of HDF5 would
 * sync if romio_visibility_immediate were false, but each sync waits for the
 * devices. A lost write fails its handle until the close, since a later sync that
 * succeeded would hide the loss.
 *
 * Locks: one lock guards the batches of all files. It comes after a file's lock, and
 * an access gives it up while it waits. The thread only tries it.
 *
 * Possible failure modes are: no memory, or the process has all its batches (the
 * write is not deferred); a transfer fails (its bytes are lost, so each later
 * access, sync and close of the handle fails, or else exit() does).
 */
#include "face.h"

#include "base/clock.h"
#include "base/env.h"
#include "base/log.h"
#include "base/mem.h"

#include <string.h>
#include <unistd.h>
#include <utlist.h>

#define SMALL_MAX (128u << 10) /* bytes of a write that is deferred */
#define BATCH_BYTES (1u << 20)
#define BATCH_RUNS 512u
#define PAGE 4096u
#define FILTER_PAGES 32768u
#define PROCESS_BATCHES 64u
#define TICK_US 10000u
#define NAP_US 100u
#define TIMEOUT_MS 30000u /* of a session, by default */

struct behind_batch {
    struct adio_io *io;  /* NULL: it is open, or empty */
    uint64_t serial;     /* nopened, with its first write */
    uint64_t low, high;  /* all runs lie between these offsets */
    size_t nruns, bytes; /* each run is one block */
    /* The pages that runs touch, modulo FILTER_PAGES: spares searches for overlaps. */
    uint64_t filter[FILTER_PAGES / 64];
    struct run runs[BATCH_RUNS];
    uint8_t data[BATCH_BYTES];
};

/* It checks for errors, because a signal's handler may call exit() or fork(). */
static pthread_mutex_t lock = PTHREAD_ERRORCHECK_MUTEX_INITIALIZER_NP;
static struct face_file
    *listed;              /* the files that have batches or have lost one */
static unsigned nbatches; /* of the process */
static uint64_t nopened;  /* batches so far */
static bool is_exiting;
static bool is_used; /* some write was deferred; atomic */
static thread_local bool is_holding;

static void keep_error(struct face_file *face, const struct adio_error *error)
{
    if (error->code != 0 && face->behind.error.code == 0)
        face_refuse(&face->behind.error, error->code,
                    "a deferred write was lost (capstan_write_behind): %s",
                    error->text);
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
    face->behind.has_written = true;
    batch->nruns = batch->bytes = 0;
    return true;
}

/* Wait a little, without the lock. The caller has the file's lock. */
static void idle(struct face_file *face)
{
    pthread_mutex_unlock(&lock);
    face->adio->driver->idle(face->adio);
    pthread_mutex_lock(&lock);
}

/* Send a file's batches. @return true if those up to a serial have arrived. */
static bool flush(struct face_file *face, uint64_t serial)
{
    bool have_arrived = true;

    send_open(face);
    for (unsigned i = 0; i < FACE_BEHIND_BATCHES; i++) {
        struct behind_batch *batch = face->behind.ring[i];

        have_arrived &= reap(face, batch) || batch->serial > serial;
    }
    return have_arrived;
}

/* Free a file's batches, which are empty. */
static void free_batches(struct face_file *face)
{
    for (unsigned i = 0; i < FACE_BEHIND_BATCHES; i++) {
        nbatches -= face->behind.ring[i] != NULL;
        free(face->behind.ring[i]);
        face->behind.ring[i] = NULL;
    }
}

/* Free them, and unlist the file unless exit() may have to report its error. */
static void release(struct face_file *face, bool is_closing)
{
    free_batches(face);
    if (!face->behind.is_listed ||
        (face->behind.error.code != 0 && !is_closing))
        return;
    DL_DELETE2(listed, face, behind.prev, behind.next);
    face->behind.is_listed = false;
}

/* --- The background's thread --- */

/* Send what a file has, or free its batches if it has been idle for a tick. */
static void tick(struct face_file *face)
{
    if (face->behind.has_grown)
        send_open(face);
    else if (flush(face, nopened))
        release(face, false);
    face->behind.has_grown = false;
}

/* As adio_step_fn. */
static uint32_t step_in_background(void)
{
    static uint64_t due_ns; /* 0: no tick is planned */
    uint64_t now = clock_now(clock_real());
    struct face_file *face, *next;

    if (now < due_ns)
        return (uint32_t)((due_ns - now) / NS_PER_US) + 1;
    if (pthread_mutex_trylock(&lock) != 0)
        return TICK_US / 10;
    DL_FOREACH_SAFE2 (listed, face, next, behind.next) {
        if (due_ns != 0)
            tick(face);
    }
    due_ns = nbatches > 0 ? now + TICK_US * NS_PER_US : 0;
    pthread_mutex_unlock(&lock);
    return due_ns != 0 ? TICK_US : 0;
}

/* --- Fork and exit --- */

/* Drain all files. A signal may have interrupted the holder of the sessions' lock,
 * so this only tests, and gives up when every request must have timed out.
 * @return false if it has given up. */
static bool flush_all(void)
{
    uint64_t naps = 2 * env_number(ENV_TIMEOUT_MS, TIMEOUT_MS) * 1000 / NAP_US;
    struct face_file *face;

    DL_FOREACH2 (listed, face, behind.next)
        send_open(face);
    DL_FOREACH2 (listed, face, behind.next)
        for (; !flush(face, nopened); usleep(NAP_US))
            if (naps-- == 0)
                return false;
    return true;
}

void face_behind_hold(void)
{
    is_holding = pthread_mutex_lock(&lock) == 0;
    if (is_holding && listed != NULL)
        flush_all();
}

void face_behind_resume(bool is_child)
{
    if (is_holding && !is_child)
        pthread_mutex_unlock(&lock);
    if (!is_child)
        return;
    lock = (pthread_mutex_t)PTHREAD_ERRORCHECK_MUTEX_INITIALIZER_NP;
    while (listed != NULL)
        release(listed, true);
}

/* Later handlers may still write, as HDF5's does. */
static void at_exit(void)
{
    bool is_lost = pthread_mutex_lock(&lock) != 0 || !flush_all();
    struct face_file *face;

    if (is_lost && nbatches == 0)
        return; /* a signal has interrupted a call that deferred nothing */
    if (is_lost) {
        log_error(
            "exit: deferred writes could not be sent (capstan_write_behind)");
        face_fail_process();
    }
    is_exiting = true;
    DL_FOREACH2 (listed, face, behind.next)
        if (face->behind.error.code != 0 && face_expects_data(face)) {
            log_error("exit: %s", face->behind.error.text);
            is_lost = true;
        }
    if (is_lost)
        face_fail_process();
    pthread_mutex_unlock(&lock);
}

/* --- Writes --- */

void face_behind_check(struct face_file *face)
{
    static bool has_warned; /* atomic */
    struct adio_file *adio = face->adio;

    if (adio->hints.write_behind != ADIO_BEHIND_UNSHARED ||
        adio->driver->submit == NULL || (adio->amode & MPI_MODE_RDONLY) != 0 ||
        !face_is_shared(face))
        return;
    adio->hints.write_behind = ADIO_BEHIND_NEVER;
    if (adio->rank == 0 && adio->size > 1 &&
        !__atomic_exchange_n(&has_warned, true, __ATOMIC_RELAXED))
        log_warn("%s: capstan_write_behind is ignored for files that ranks "
                 "share, unless the program's MPI_Info sets it to until_sync",
                 adio->display);
}

static void enlist(struct face_file *face)
{
    if (!__atomic_exchange_n(&is_used, true, __ATOMIC_RELAXED))
        atexit(at_exit);
    DL_APPEND2(listed, face, behind.prev, behind.next);
    face->behind.is_listed = true;
    adio_step_in_background(step_in_background);
}

/* @return NULL if the process has all its batches, or no memory. */
static struct behind_batch *batch_create(void)
{
    struct behind_batch *batch =
        nbatches < PROCESS_BATCHES ? mem_grow(NULL, 1, sizeof(*batch)) : NULL;

    if (batch != NULL)
        memset(batch, 0, offsetof(struct behind_batch, runs));
    nbatches += batch != NULL;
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
    while (!reap(face, behind->ring[behind->open]))
        idle(face);
    if (is_exiting)
        return NULL;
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
    if (is_first) {
        batch->serial = ++nopened;
        memset(batch->filter, 0, sizeof(batch->filter));
    }
    for (uint64_t page = offset / PAGE; page * PAGE < offset + length; page++)
        batch->filter[page % FILTER_PAGES / 64] |= 1ull << page % 64;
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

static void add_runs(struct behind_batch *batch, const struct run_list *list)
{
    for (const struct run *run = list->runs; run < list->runs + list->nruns;
         run++)
        for (uint64_t i = 0; i < run->count; i++)
            add_block(batch, run->offset + i * run->stride, run->length,
                      run->mem + i * (uint64_t)run->mem_stride);
}

bool face_behind_take(struct face_file *face, const struct run_list *list)
{
    struct adio_file *adio = face->adio;
    struct behind_batch *batch;
    uint64_t blocks = 0;

    if (adio->hints.write_behind == ADIO_BEHIND_NEVER || adio->is_atomic ||
        list->nruns == 0 || list->bytes > SMALL_MAX ||
        adio->driver->submit == NULL || adio->driver->is_inherited(adio))
        return false;
    for (size_t i = 0; i < list->nruns; i++)
        blocks += list->runs[i].count;
    if (!face->is_connected) /* not in a handler of fork or exit, which may send it */
        adio->driver->connect(adio->path);
    face->is_connected = true;
    pthread_mutex_lock(&lock);
    batch = blocks <= BATCH_RUNS ? find_room(face, list->bytes, blocks) : NULL;
    if (batch != NULL) {
        add_runs(batch, list);
        face->behind.has_grown = true;
        if (!face->behind.is_listed)
            enlist(face);
    }
    pthread_mutex_unlock(&lock);
    return batch != NULL;
}

/* --- Order --- */

/* False if the filter rules a range out. Long ranges are quicker to search for. */
static bool may_have(const struct behind_batch *batch, uint64_t low,
                     uint64_t high)
{
    if (high - low > SMALL_MAX)
        return true;
    for (uint64_t page = low / PAGE; page * PAGE < high; page++)
        if (batch->filter[page % FILTER_PAGES / 64] >> page % 64 & 1)
            return true;
    return false;
}

static bool has_bytes(const struct behind_batch *batch, uint64_t low,
                      uint64_t high)
{
    if (batch == NULL || low >= batch->high || high <= batch->low ||
        !may_have(batch, low, high))
        return false;
    for (size_t i = 0; i < batch->nruns; i++)
        if (low < run_end(&batch->runs[i]) && high > batch->runs[i].offset)
            return true;
    return false;
}

/* True if a write overlaps a deferred one of this handle. */
static bool overlaps(const struct face_file *face, const struct run_list *list)
{
    for (size_t k = 0; k < list->nruns; k++)
        for (unsigned i = 0; i < FACE_BEHIND_BATCHES; i++)
            if (has_bytes(face->behind.ring[i], list->runs[k].offset,
                          run_end(&list->runs[k])))
                return true;
    return false;
}

/* Files of two clusters may have one number, which costs only a needless drain. */
static bool is_same_file(const struct face_file *a, const struct face_file *b)
{
    return a->adio->inode == b->adio->inode &&
           a->adio->driver->submit == b->adio->driver->submit;
}

/* Writes that other threads defer meanwhile are not waited for. */
static void drain(struct face_file *face)
{
    for (uint64_t serial = nopened;; idle(face)) {
        bool have_arrived = true;
        struct face_file *other;

        DL_FOREACH2 (listed, other, behind.next)
            if (is_same_file(face, other))
                have_arrived &= flush(other, serial);
        if (have_arrived)
            break;
    }
    release(face, false);
}

int face_behind_order(struct face_file *face, enum coll_verb verb,
                      const struct run_list *list, struct adio_error *error)
{
    struct face_file *other;

    if (!__atomic_load_n(&is_used, __ATOMIC_RELAXED))
        return error->code;
    pthread_mutex_lock(&lock);
    DL_FOREACH2 (listed, other, behind.next)
        if (is_same_file(face, other) &&
            (verb == COLL_READ || overlaps(other, list)))
            break;
    if (other != NULL)
        drain(face);
    /* Another thread may have synced while the transfer was under way. */
    face->adio->is_dirty |= face->behind.has_written;
    face->behind.has_written = false;
    if (face->behind.error.code != 0 && error->code == 0)
        *error = face->behind.error;
    pthread_mutex_unlock(&lock);
    return error->code;
}

int face_behind_drain(struct face_file *face, struct adio_error *error)
{
    return face_behind_order(face, COLL_READ, &(struct run_list){0}, error);
}

void face_behind_close(struct face_file *face)
{
    pthread_mutex_lock(&lock);
    release(face, true);
    pthread_mutex_unlock(&lock);
}
