/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The table of twins.
 *
 * The happy path: an updater's opening makes a file, reads fill it (twins_io.c), and
 * the evictor frees it some time after the last close (twins_drop.c). A twin outlives
 * its page, since older kernels drop a page while they write a copy of it.
 */
#include "mount/twins_table.h"

#include "base/array.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/thread.h"

#include <assert.h>
#include <errno.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>
#include <utlist.h>

#define BYTES_MIN (4u << 20)
#define BYTES_MAX (1u << 30)

/* Assert what holds whenever the lock is free. Each move checks the last one's result.
 * The invariants of twins.h need a kernel, which tests/mount/test_twins_model.c plays. */
static void assert_invariants(const struct twins *twins,
                              const struct twin_file *file)
{
    /* Calls skip the lock while the count of files is 0. */
    assert(twins->nfiles == HASH_COUNT(twins->files));
    /* The evictor can reach the twins. */
    assert((twins->oldest == NULL) == (twins->pool.count == 0));
    assert(twins->nended <= twins->nbegun);
    if (file == NULL)
        return;
    assert(file->nlive <= HASH_COUNT(file->twins));
    assert(HASH_COUNT(file->twins) <= twins->pool.count);
    /* A read or drop under way keeps its file from being freed. */
    assert(file->users > 0 || file->reads == NULL);
    assert(file->drops <= file->users);
    /* A write(2) learns of every drop that runs beside it. */
    assert(file->dropping.end == 0 ||
           (file->drops > 0 && file->dropped.begin <= file->dropping.begin &&
            file->dropping.end <= file->dropped.end));
}

struct twin_file *twins_lock(struct twins *twins, uint64_t ino)
{
    struct twin_file *file;

    pthread_mutex_lock(&twins->lock);
    HASH_FIND(hh, twins->files, &ino, sizeof(ino), file);
    assert_invariants(twins, file);
    return file;
}

struct twin *twin_find(const struct twins *twins, const struct twin_file *file,
                       uint64_t offset)
{
    struct twin *twin;

    offset = twins_page_of(twins, offset);
    HASH_FIND(hh, file->twins, &offset, sizeof(offset), twin);
    return twin;
}

static struct twin *add(struct twins *twins, struct twin_file *file,
                        uint64_t offset, size_t index)
{
    struct twin *twin = &twins->array[index];

    *twin = (struct twin){.offset = offset, .file = file};
    HASH_ADD(hh, file->twins, offset, sizeof(offset), twin);
    if (twin->hh.tbl == NULL) {
        item_pool_give(&twins->pool, index);
        return NULL;
    }
    DL_APPEND(twins->oldest, twin);
    return twin;
}

struct twin *twin_need(struct twins *twins, struct twin_file *file,
                       uint64_t offset, uint64_t ticket)
{
    struct twin *twin = twin_find(twins, file, offset);
    size_t index;

    assert(ticket != 0 && offset % twins->page == 0);
    if (twin == NULL && item_pool_take(&twins->pool, &index)) {
        _Atomic uint64_t *used = twins->config.state->parts[PART_TWINS].used;

        if (*used <= index)
            *used = index + 1;
        twin = add(twins, file, offset, index);
    }
    if (twin == NULL)
        return NULL;
    file->nlive += twin->ticket == 0;
    twin->ticket = ticket;
    twin_touch(twins, twin);
    if (twins_are_crowded(twins))
        pthread_cond_signal(&twins->wake);
    return twin;
}

void twin_commit(struct twins *twins, struct twin *twin)
{
    struct twin_record *record = twin_record(twins, twin);

    record->offset = twin->offset;
    record->doubt = (uint32_t)twins->page;
    record->is_stored = record->is_dropped = false;
    record->ino = twin->file->ino;
}

void twin_touch(struct twins *twins, struct twin *twin)
{
    twin->touched = ++twins->ticket;
    DL_DELETE(twins->oldest, twin);
    DL_APPEND(twins->oldest, twin);
}

void twin_forget(struct twins *twins, struct twin *twin)
{
    assert(twin->writes == 0);
    twin_record(twins, twin)->ino = 0;
    twin->file->nlive -= twin->ticket != 0;
    HASH_DEL(twin->file->twins, twin);
    DL_DELETE(twins->oldest, twin);
    item_pool_give(&twins->pool, (size_t)(twin - twins->array));
    twins->has_freed = true;
}

/*
 * Files.
 */

void twins_discard(struct twins *twins, struct twin_file *file)
{
    assert(file->updaters == 0);
    file->saved->lacks_twins = true;
    if (file->users > 0)
        return;
    while (file->twins != NULL)
        twin_forget(twins, file->twins);
    assert(file->nlive == 0 && file->reads == NULL);
    HASH_DEL(twins->files, file);
    twins->nfiles--;
    records_give(&twins->file_records, file->saved);
    free(file);
    if (twins->is_evictor_idle && twins->has_freed)
        pthread_cond_signal(&twins->wake);
}

/* @param saved  the last daemon's record; NULL: a new one is taken. */
static struct twin_file *add_file(struct twins *twins, uint64_t ino,
                                  struct twin_file_record *saved)
{
    struct twin_file *file = mem_calloc(1, sizeof(*file));

    if (file == NULL)
        return NULL;
    if (saved == NULL && (saved = records_take(&twins->file_records)) != NULL) {
        saved->lacks_twins = true;
        saved->raised = FILE_END;
        saved->ino = ino;
    }
    *file = (struct twin_file){.ino = ino, .saved = saved, .doubted = FILE_END};
    if (saved != NULL)
        HASH_ADD(hh, twins->files, ino, sizeof(ino), file);
    if (file->hh.tbl == NULL) {
        records_give(&twins->file_records, saved);
        free(file);
        return NULL;
    }
    twins->nfiles++;
    return file;
}

int twins_open(struct twins *twins, const struct twin_opening *opening)
{
    struct twin_file *file = twins_lock(twins, opening->ino);

    if (file != NULL || (file = add_file(twins, opening->ino, NULL)) != NULL) {
        if (file->updaters++ == 0 &&
            (file->saved->lacks_twins || !opening->has_pages))
            file->saved->lacks_twins = !opening->is_fresh;
        file->saved->size = opening->size;
        file->saved->raised = opening->grown_from;
    }
    pthread_mutex_unlock(&twins->lock);
    return file != NULL ? 0 : -ENOMEM;
}

/* After write(2) the next lookup shows a new time, and the kernel drops the pages. */
void twins_close(struct twins *twins, uint64_t ino)
{
    struct twin_file *file = twins_lock(twins, ino);

    assert(file != NULL && file->updaters > 0);
    if (--file->updaters == 0) {
        file->closed_ns = clock_now(clock_real());
        if (file->nlive == 0 || (file->is_written && !file->saved->is_stored))
            twins_discard(twins, file);
        else if (twins->is_evictor_idle)
            pthread_cond_signal(&twins->wake);
    }
    pthread_mutex_unlock(&twins->lock);
}

bool twins_keep_pages(struct twins *twins, uint64_t ino, bool *is_stale_out)
{
    const struct twin_file *file;
    bool keeps;

    if (twins->nfiles == 0)
        return false;
    file = twins_lock(twins, ino);
    keeps = file != NULL && (file->updaters > 0 || (file->saved->is_stored &&
                                                    !file->saved->lacks_twins));
    if (is_stale_out != NULL && file != NULL && file->updaters > 0)
        *is_stale_out = file->saved->lacks_twins || file->is_stale;
    pthread_mutex_unlock(&twins->lock);
    return keeps;
}

bool twins_may_be_dirty(struct twins *twins, uint64_t ino)
{
    const struct twin_file *file = twins_lock(twins, ino);
    bool may_be = file != NULL && file->updaters > 0 && file->twins != NULL;

    pthread_mutex_unlock(&twins->lock);
    return may_be;
}

/*
 * Sizes.
 */

bool twin_doubt_rest(struct twins *twins, const struct twin *twin, uint64_t end)
{
    struct twin_record *record = twin_record(twins, twin);
    size_t at = end - twin->offset;

    if (array_is_zero(twin_bytes(twins, twin) + at, twins->page - at))
        return false;
    record->doubt = (uint32_t)least(record->doubt, at);
    return true;
}

/* During a raise the kernel may have this size already, and then zeroes nothing. */
void twins_truncate(struct twins *twins, uint64_t ino, uint64_t size)
{
    const struct twin_file *file = twins_lock(twins, ino);
    bool zeroes = file != NULL && size < twins_old_size(file);

    for (const struct twin *twin = zeroes ? file->twins : NULL; twin != NULL;
         twin = twin->hh.next) {
        size_t at = least(size - least(size, twin->offset), twins->page);

        memset(twin_bytes(twins, twin) + at, 0, twins->page - at);
    }
    pthread_mutex_unlock(&twins->lock);
}

void twins_set_size(struct twins *twins, uint64_t ino, uint64_t size,
                    uint64_t grown_from)
{
    struct twin_file *file;

    if (twins->nfiles == 0)
        return;
    file = twins_lock(twins, ino);
    for (const struct twin *twin =
             file != NULL && size < file->saved->size ? file->twins : NULL;
         twin != NULL; twin = twin->hh.next)
        if (twin->offset + twins->page > size)
            file->is_stale |=
                twin_doubt_rest(twins, twin, greatest(size, twin->offset));
    if (file != NULL) {
        file->saved->raised = grown_from;
        file->saved->size = size;
    }
    pthread_mutex_unlock(&twins->lock);
}

/*
 * The whole.
 */

size_t twins_bound(void)
{
    uint64_t memory =
        (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)getpagesize();
    struct rlimit limit;

    if (getrlimit(RLIMIT_RSS, &limit) == 0)
        memory = least(memory, limit.rlim_cur);
    return greatest(least(memory / 16, BYTES_MAX), BYTES_MIN);
}

void twins_trust_drops(struct twins *twins)
{
    twins->are_drops_final = true;
}

static void twins_free(struct twins *twins)
{
    if (twins->array != MAP_FAILED)
        munmap(twins->array, twins->pool.capacity * sizeof(*twins->array));
    records_fini(&twins->file_records);
    item_pool_fini(&twins->pool);
    free(twins);
}

/* A refresh or a write of the last daemon may have stopped anywhere. */
static int inherit_files(struct twins *twins)
{
    struct twin_file_record *saved = NULL;

    while ((saved = records_next(&twins->file_records.place, saved)) != NULL) {
        struct twin_file *file = add_file(twins, saved->ino, saved);

        if (file == NULL)
            return -ENOMEM;
        file->is_inherited = file->is_stale = true;
        file->dropped = WHOLE_FILE;
    }
    return 0;
}

struct twins *twins_create(const struct twins_config *config)
{
    const struct state *state = config->state;
    struct twins *twins = mem_calloc(1, sizeof(*twins));
    size_t page = state->head->page, count = state->parts[PART_TWINS].capacity;

    if (twins == NULL)
        return NULL;
    *twins = (struct twins){
        .config = *config,
        .page = page,
        .bound = state->head->twins_bytes /
                 (page + sizeof(struct twin) + sizeof(struct twin_record)),
        .lock = PTHREAD_MUTEX_INITIALIZER,
        .array = mmap(NULL, count * sizeof(struct twin), PROT_READ | PROT_WRITE,
                      MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0),
        .records = state->parts[PART_TWINS].items,
        .bytes = state->parts[PART_TWIN_BYTES].items};
    thread_cond_init(&twins->wake);
    thread_cond_init(&twins->moved);
    if (item_pool_init(&twins->pool, count) == 0 &&
        twins->array != MAP_FAILED &&
        records_init(&twins->file_records, state->parts[PART_TWIN_FILES]) ==
            0 &&
        inherit_files(twins) == 0)
        return twins;
    twins_free(twins);
    return NULL;
}

int twins_reopen(struct twins *twins, uint64_t ino, uint64_t *size_out)
{
    struct twin_file *file = twins_lock(twins, ino);

    if (file != NULL && !file->saved->lacks_twins)
        *size_out = twins_old_size(file);
    if (file != NULL || (file = add_file(twins, ino, NULL)) != NULL)
        file->updaters++;
    pthread_mutex_unlock(&twins->lock);
    return file != NULL ? 0 : -ENOMEM;
}

static int inherit_twin(struct twins *twins, struct twin_record *record)
{
    size_t index = (size_t)(record - twins->records);
    uint64_t ino = record->ino;
    struct twin_file *file;
    struct twin *twin;

    HASH_FIND(hh, twins->files, &ino, sizeof(ino), file);
    if (file == NULL || record->offset % twins->page != 0 ||
        twin_find(twins, file, record->offset) != NULL) {
        record->ino = 0;
        return 0;
    }
    item_pool_claim(&twins->pool, index);
    twin = add(twins, file, record->offset, index);
    if (twin == NULL)
        return -ENOMEM;
    twin->touched = ++twins->ticket;
    twin->written = record->is_stored ? twin->touched : 0;
    twin->ticket = record->is_dropped ? 0 : twin->touched;
    file->nlive += !record->is_dropped;
    return 0;
}

int twins_restore(struct twins *twins)
{
    const struct records_place *place = &twins->config.state->parts[PART_TWINS];
    struct twin_record *record = NULL;
    struct twin_file *file, *next;
    int rc = 0;

    HASH_ITER (hh, twins->files, file, next)
        if (file->updaters == 0)
            twins_discard(twins, file);
    while (rc == 0 && (record = records_next(place, record)) != NULL)
        rc = inherit_twin(twins, record);
    twins->pool.high = least(*place->used, place->capacity);
    twins->has_freed = twins->pool.high > 0;
    return rc != 0 ? rc
                   : -pthread_create(&twins->evictor, NULL, twins_run_evictor,
                                     twins);
}

void twins_destroy(struct twins **twins_p)
{
    struct twins *twins = *twins_p;
    struct twin_file *file, *next;

    if (twins == NULL)
        return;
    pthread_mutex_lock(&twins->lock);
    twins->is_ending = true;
    pthread_cond_signal(&twins->wake);
    pthread_mutex_unlock(&twins->lock);
    pthread_join(twins->evictor, NULL);
    HASH_ITER (hh, twins->files, file, next) {
        file->updaters = 0;
        twins_discard(twins, file);
    }
    twins_free(twins);
    *twins_p = NULL;
}
