/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Twins and the step function between a simulated kernel and a simulated server, in one thread.
 *
 * This node owns the even records of a file, and another node the odd ones. Reads and
 * writes are split into their steps, and further steps run wherever the twins give up
 * their lock. The kernel zeroes a page behind its size whenever it writes or extends it.
 * The daemon can die wherever a refresh waits for the kernel.
 *
 * The invariants are: the server never gets a byte of the other node's; a page goes only
 * if another node has written to the file; after a refresh the pages are the file's; and
 * in the end the server has every store.
 */
#include <pthread.h>
#include <setjmp.h>

static int sim_wait(void);
#define pthread_cond_wait(cond, lock) sim_wait()
#define pthread_create(thread, attr, run, ctx) ((void)(run), *(thread) = 0, 0)
#define pthread_join(thread, result) ((void)0)

#include "mount/coherence.c"
#include "mount/item_pool.c"
#include "mount/records.c"
#include "mount/state.c"
#include "mount/twins.c"
#include "mount/twins_io.c"

/* A comparison's two buffers, which restart() frees if the daemon has died in it. */
#include <malloc.h>
static void *scratch[2];

static void *scratch_take(unsigned slot, size_t size)
{
    return scratch[slot] = malloc(size);
}

static void scratch_free(void *buffer)
{
    scratch[buffer != scratch[0]] = NULL;
    free(buffer);
}

#define malloc(size) scratch_take(0, size)
#define mem_calloc(n, size)                                                    \
    memset(scratch_take(1, (n) * (size)), 0, (n) * (size))
#define free(buffer) scratch_free(buffer)
#include "mount/twins_drop.c"
#undef free
#undef mem_calloc
#undef malloc

#include "base/rng.h"
#include "tests/base/unit.h"

#define INO 7u
#define PAGES 5u
#define PAGE_MAX (64u << 10)
#define RECORD 700u
#define STEPS 150u
#define DEPTH_MAX 2u

struct page {
    bool is_there, is_dirty, is_writing;
    bool is_reading, is_fetched; /* it is locked meanwhile */
    struct twin_io io;
    size_t done;
    uint64_t epoch;
    char bytes[PAGE_MAX];
};

static struct {
    uint64_t random;
    size_t page;
    struct twins *twins;
    struct coherence mount;
    uint64_t version;
    char right[PAGES * PAGE_MAX], server[PAGES * PAGE_MAX];
    uint64_t server_size, kernel_size;
    struct page pages[PAGES];
    bool has_other; /* another node writes */
    bool is_refreshing, is_writing;
    bool may_die;
    jmp_buf death;
    unsigned depth, nwriting;
} sim;

static uint64_t draw(uint64_t below)
{
    return rng_mix(++sim.random) % below;
}

static bool is_ours(uint64_t at)
{
    return at / RECORD % 2 == 0;
}

/* Draw the end of a record of one node's, from `*at_out` on and below `end`. */
static size_t draw_extent(bool is_own, uint64_t end, uint64_t *at_out)
{
    uint64_t at = *at_out =
        end - 1 - draw(draw(2) ? end : least(end, 3 * RECORD));

    return is_ours(at) == is_own ? least(RECORD - at % RECORD, end - at) : 0;
}

static void draw_bytes(uint64_t at, size_t size)
{
    memset(sim.right + at, draw(4) == 0 ? 0 : (int)draw(256), size);
}

/* As pages_step(). */
static struct coherence_work tell(struct coherence_event event)
{
    struct coherence_work work;

    event.is_open = true;
    event.has_twins = twins_keep_pages(sim.twins, INO, &event.is_stale);
    work = coherence_step(&sim.mount, &event);
    if (sim.mount.size != SIZE_UNKNOWN)
        twins_set_size(sim.twins, INO, sim.mount.size, sim.mount.grown_from);
    return work;
}

static struct coherence_work tell_size(enum coherence_event_kind kind,
                                       uint64_t size)
{
    return tell((struct coherence_event){.kind = kind, size, sim.version});
}

static void any_step(void);

static void let_others_run(void)
{
    sim.depth++;
    while (sim.depth <= DEPTH_MAX && draw(2) == 0)
        any_step();
    sim.depth--;
}

static void let_others_run_or_die(void)
{
    let_others_run();
    if (sim.may_die && sim.is_refreshing && sim.depth == 0 && draw(8) == 0)
        longjmp(sim.death, 1);
}

/*
 * The server.
 */

static void server_write(uint64_t at, const char *bytes, size_t size)
{
    memcpy(sim.server + at, bytes, size);
    sim.server_size = greatest(sim.server_size, at + size);
}

int capstan_file_writev_back(struct capstan_file *file,
                             const struct capstan_run *runs, size_t nruns)
{
    sim.nwriting++;
    let_others_run();
    for (const struct capstan_run *run = runs; run < runs + nruns; run++) {
        for (uint64_t i = 0; i < run->count; i++) {
            uint64_t at = run->offset + i * run->stride;

            CU_ASSERT_FATAL(is_ours(at) &&
                            at / RECORD == (at + run->length - 1) / RECORD);
            server_write(at, (char *)run->memory + i * run->stride,
                         run->length);
        }
    }
    sim.nwriting--;
    return 0;
}

int capstan_file_readv(struct capstan_file *file,
                       const struct capstan_run *runs, size_t nruns,
                       uint64_t *done_out)
{
    for (size_t i = 0; i < nruns; i++)
        memcpy(runs[i].memory, sim.server + runs[i].offset, runs[i].length);
    let_others_run();
    return 0;
}

static void other_writes(void)
{
    uint64_t at;
    size_t size = draw_extent(
        false, least(sim.server_size + 2 * RECORD, PAGES * sim.page), &at);

    if (!sim.has_other || size == 0)
        return;
    draw_bytes(at, size);
    server_write(at, sim.right + at, size);
    sim.version++;
}

/*
 * The kernel.
 */

static uint64_t offset_of(const struct page *page)
{
    return (uint64_t)(page - sim.pages) * sim.page;
}

static void zero_behind_end(void)
{
    size_t at = sim.kernel_size % sim.page;
    struct page *last = &sim.pages[sim.kernel_size / sim.page];

    if (at != 0 && last->is_there)
        memset(last->bytes + at, 0, sim.page - at);
}

/* Take the next step of a page's read. */
static void read_page(struct page *page)
{
    const struct page_bytes bytes = {INO, offset_of(page), sim.page,
                                     page->bytes};

    if (page->is_there || bytes.offset >= sim.kernel_size)
        return;
    if (!page->is_reading) {
        tell_size(ON_FILL, 0);
        page->epoch = sim.mount.epoch;
        twins_begin_read(sim.twins, &bytes, &page->io);
        page->is_reading = true;
    } else if (!page->is_fetched) {
        page->done = least(sim.page, sim.server_size - bytes.offset);
        memcpy(page->bytes, sim.server + bytes.offset, page->done);
        page->is_fetched = true;
    } else {
        struct coherence_work work =
            tell((struct coherence_event){.kind = ON_FETCHED,
                                          .size = bytes.offset + page->done,
                                          .epoch = page->epoch,
                                          .is_short = page->done < sim.page});

        page->is_fetched = false;
        page->epoch = sim.mount.epoch;
        if (work.action == DO_REREAD)
            return;
        CU_ASSERT_FATAL(work.action == DO_ANSWER);
        twins_end_read(sim.twins, &page->io, &bytes, page->bytes, page->done,
                       work.size);
        page->is_reading = false;
        page->is_there = true;
    }
}

static void write_page(struct page *page)
{
    static char copies[PAGES][PAGE_MAX], flags[PAGES][PAGE_MAX];
    size_t index = (size_t)(page - sim.pages);
    const struct page_bytes bytes = {
        INO, offset_of(page),
        least(sim.page, sim.kernel_size - offset_of(page)), copies[index]};
    int rc;

    if (!page->is_dirty || page->is_writing)
        return;
    if (bytes.size < sim.page)
        zero_behind_end();
    memcpy(copies[index], page->bytes, sim.page);
    page->is_dirty = false;
    page->is_writing = true;
    rc = twins_write_back(sim.twins, &bytes, NULL, flags[index]);
    page->is_writing = false;
    if (rc > 0)
        twins_drop(sim.twins, INO,
                   (struct byte_range){bytes.offset, bytes.offset + 1});
}

static int sim_wait(void)
{
    pthread_mutex_unlock(&sim.twins->lock);
    for (struct page *page = sim.pages; page < sim.pages + PAGES; page++)
        if (page->is_reading)
            read_page(page);
    return pthread_mutex_lock(&sim.twins->lock);
}

void notify_drop(struct fuse_session *fuse, uint64_t ino,
                 struct byte_range range)
{
    let_others_run_or_die();
    for (struct page *page = sim.pages; page < sim.pages + PAGES; page++) {
        if (offset_of(page) < range.begin || offset_of(page) >= range.end)
            continue;
        while (page->is_reading)
            read_page(page);
        write_page(page);
        page->is_there = false;
    }
    let_others_run();
}

void notify_raise(struct fuse_session *fuse, uint64_t ino, uint64_t size)
{
    let_others_run_or_die();
    sim.kernel_size = greatest(sim.kernel_size, size);
    let_others_run_or_die();
}

void worker_busy(void)
{
}

void cond_wait_for(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t ns)
{
    CU_FAIL_FATAL("the twins have room");
}

/*
 * The programs of this node. They use no byte that it may not know of yet.
 */

static uint64_t usable_size;

static void store(void)
{
    uint64_t at;
    size_t size = draw_extent(true, usable_size, &at);
    struct page *page = &sim.pages[at / sim.page];

    size = least(size, sim.page - at % sim.page);
    if (size == 0 || !page->is_there || page->is_writing || sim.is_writing)
        return;
    draw_bytes(at, size);
    memcpy(page->bytes + at % sim.page, sim.right + at, size);
    page->is_dirty = true;
}

/* A write(2) within one page that is there. */
static void write_cached(void)
{
    struct page_bytes bytes = {.ino = INO};
    struct byte_range stale;
    struct twin_io io;
    struct page *page;
    uint64_t padded;

    bytes.size = draw_extent(
        true, least(usable_size + RECORD, PAGES * sim.page), &bytes.offset);
    bytes.size = least(bytes.size, sim.page - bytes.offset % sim.page);
    bytes.data = sim.right + bytes.offset;
    page = &sim.pages[bytes.offset / sim.page];
    if (bytes.size == 0 || !page->is_there || sim.is_writing ||
        sim.nwriting > 0)
        return;
    if (bytes.offset > sim.kernel_size)
        zero_behind_end();
    draw_bytes(bytes.offset, bytes.size);
    memcpy(page->bytes + bytes.offset % sim.page, bytes.data, bytes.size);
    sim.is_writing = true;
    let_others_run();
    twins_begin_write(sim.twins, &bytes, TWINS_CACHED, &io);
    let_others_run();
    server_write(bytes.offset, bytes.data, bytes.size);
    padded = tell_size(ON_WRITTEN, bytes.offset + bytes.size).from;
    stale = twins_end_write(sim.twins, &io, &bytes, true);
    if (padded < offset_of(page) && sim.has_other)
        twins_drop(sim.twins, INO, (struct byte_range){padded, padded + 1});
    if (stale.end != 0)
        twins_drop(sim.twins, INO, stale);
    sim.kernel_size = greatest(sim.kernel_size, bytes.offset + bytes.size);
    usable_size = greatest(usable_size, bytes.offset + bytes.size);
    tell_size(ON_ANSWERED, 0);
    tell_size(ON_WRITE_RETURNED, 0);
    sim.is_writing = false;
}

/* Only the state outlives a daemon. The kernel's reads are served again. */
static void restart(void)
{
    const struct twins_config config = sim.twins->config;
    struct twin_file *file = sim.twins->files;
    uint64_t size = SIZE_UNKNOWN;
    size_t nlive = file->nlive;

    HASH_CLEAR(hh, file->twins);
    HASH_CLEAR(hh, sim.twins->files);
    free(file);
    scratch_free(scratch[0]);
    scratch_free(scratch[1]);
    twins_free(sim.twins);
    for (struct page *page = sim.pages; page < sim.pages + PAGES; page++)
        page->is_reading = page->is_fetched = false;
    sim.twins = twins_create(&config);
    CU_ASSERT_FATAL(sim.twins != NULL &&
                    twins_reopen(sim.twins, INO, &size) == 0 &&
                    twins_restore(sim.twins) == 0);
    /* A dropped page must not go again, for a read may have pinned its successor. */
    CU_ASSERT_EQUAL_FATAL(sim.twins->files->nlive, nlive);
    sim.mount = coherence_inherited(size);
    sim.mount.ceiling = sim.kernel_size; /* as after a look */
    let_others_run();
    sim.is_refreshing = false;
}

/* As run_round(). The file never shrinks, so a lowering only looks. */
static void run_job(void)
{
    struct coherence_work work;

    do {
        work = tell_size(ON_JOB, sim.server_size);
        if (work.starts_lowering)
            CU_ASSERT_FATAL(tell_size(ON_LOOKED, sim.kernel_size).action ==
                            DO_STOP);
        if (work.action == DO_DROP)
            twins_refresh(sim.twins, INO, work.has_changed, work.from,
                          (void *)&sim);
        else if (work.action == DO_RAISE)
            notify_raise(NULL, INO, work.size);
        else if (work.action == DO_SWEEP)
            twins_sweep(sim.twins, INO);
    } while (work.action != DO_STOP);
}

/* A round would wait for a write's answer, and this thread cannot give that. */
static bool may_refresh(void)
{
    return !sim.is_refreshing && sim.nwriting == 0 && sim.mount.ncalls == 0;
}

static void refresh(void)
{
    uint64_t size = sim.server_size;

    if (!may_refresh())
        return;
    if (setjmp(sim.death) != 0) {
        restart();
        return;
    }
    sim.is_refreshing = true;
    if (tell_size(ON_USE, size).action == DO_WAIT) {
        CU_ASSERT(sim.has_other || usable_size == 0 || sim.may_die ||
                  sim.is_writing);
        run_job();
    }
    CU_ASSERT_FATAL(sim.kernel_size >= size);
    usable_size = greatest(usable_size, size);
    sim.is_refreshing = false;
}

/* It waits for a round, so Linux finds the size there. */
static void allocate(void)
{
    uint64_t size = least(sim.kernel_size + draw(RECORD), PAGES * sim.page);

    if (sim.is_writing || !may_refresh())
        return;
    sim.server_size = greatest(sim.server_size, size);
    sim.is_writing = true;
    refresh();
    sim.is_writing = false;
}

static void any_step(void)
{
    static void (*const acts[])(void) = {store,        store,    other_writes,
                                         write_cached, allocate, refresh};
    uint64_t choice = draw(12);

    if (usable_size == 0)
        return;
    if (choice < 6)
        acts[choice]();
    else if (choice < 11)
        read_page(&sim.pages[draw(PAGES)]);
    else
        write_page(&sim.pages[draw(PAGES)]);
}

static void check_at_rest(void)
{
    sim.depth = DEPTH_MAX;
    refresh();
    CU_ASSERT_EQUAL_FATAL(sim.kernel_size, sim.server_size);
    for (struct page *page = sim.pages; offset_of(page) < sim.kernel_size;
         page++) {
        while (!page->is_there)
            read_page(page);
        CU_ASSERT_FATAL(
            memcmp(page->bytes, sim.right + offset_of(page),
                   least(sim.page, sim.kernel_size - offset_of(page))) == 0);
        write_page(page);
    }
    CU_ASSERT_FATAL(memcmp(sim.server, sim.right, PAGES * sim.page) == 0);
    sim.depth = 0;
}

static void play(uint64_t seed, const struct state *state)
{
    memset(&sim, 0, sizeof(sim));
    sim.random = rng_mix(seed);
    sim.page = state->head->page;
    sim.has_other = seed % 4 != 0;
    sim.server_size = sim.kernel_size = 1 + draw(2 * sim.page);
    sim.version = CAPSTAN_VERSION_SEALED + 1;
    sim.mount = coherence_new();
    sim.mount.size = sim.mount.ceiling = sim.kernel_size;
    sim.twins = twins_create(&(struct twins_config){NULL, state});
    CU_ASSERT_FATAL(sim.twins != NULL && twins_restore(sim.twins) == 0);
    twins_open(sim.twins, &(struct twin_opening){.ino = INO,
                                                 .size = sim.server_size,
                                                 .grown_from = FILE_END});
    usable_size = 0;
    refresh();
    sim.may_die = seed % 8 > 4;
    for (unsigned i = 1; i <= STEPS; i++) {
        any_step();
        if (i % (STEPS / 3) == 0)
            check_at_rest();
    }
    twins_close(sim.twins, INO);
    twins_destroy(&sim.twins);
}

static void test_no_order_of_steps_loses_a_store_or_undoes_a_write(void)
{
    uint64_t first = unit_seed();
    struct state state;

    CU_ASSERT_EQUAL_FATAL(state_create(BYTES_MIN, &state), 0);
    for (uint64_t seed = first; seed < first + 3000; seed++)
        play(seed, &state);
}

/* Linux drops all pages when it takes a reply with another time. */
static void test_a_shrunk_file_keeps_its_size_and_pages_through_a_restart(void)
{
    struct state state;

    memset(&sim, 0, sizeof(sim));
    CU_ASSERT_EQUAL_FATAL(state_create(BYTES_MIN, &state), 0);
    sim.twins = twins_create(&(struct twins_config){NULL, &state});
    CU_ASSERT_FATAL(sim.twins != NULL && twins_restore(sim.twins) == 0);
    twins_open(sim.twins,
               &(struct twin_opening){INO, 2, FILE_END, .is_fresh = true});
    twins_set_size(sim.twins, INO, 1, FILE_END);
    sim.kernel_size = 2;
    restart();
    CU_ASSERT_EQUAL(sim.mount.size, 1);
    CU_ASSERT_EQUAL(tell_size(ON_LOOKUP, 1).action, DO_VOID);
    CU_ASSERT_EQUAL(tell_size(ON_USE, 1).action, DO_WAIT);
    CU_ASSERT(tell_size(ON_JOB, 1).starts_lowering);
    twins_close(sim.twins, INO);
    twins_destroy(&sim.twins);
}

static void test_a_page_without_a_twin_is_neither_cached_nor_written(void)
{
    static char page[PAGE_MAX], flags[PAGE_MAX];
    struct page_bytes bytes = {INO, 0, (size_t)getpagesize(), page};
    struct twin_io io;
    struct state state;

    memset(&sim, 0, sizeof(sim));
    CU_ASSERT_EQUAL_FATAL(state_create(BYTES_MIN, &state), 0);
    state.parts[PART_TWINS].capacity = 1;
    sim.twins = twins_create(&(struct twins_config){NULL, &state});
    CU_ASSERT_FATAL(sim.twins != NULL && twins_restore(sim.twins) == 0);
    twins_open(sim.twins, &(struct twin_opening){INO, 2 * bytes.size, FILE_END,
                                                 .is_fresh = true});
    for (unsigned i = 0; i < 2; i++) {
        bytes.offset = i * bytes.size;
        twins_begin_read(sim.twins, &bytes, &io);
        CU_ASSERT_EQUAL(
            twins_end_read(sim.twins, &io, &bytes, page, bytes.size, FILE_END),
            i == 0);
    }
    twins_begin_write(sim.twins, &bytes, TWINS_CACHED, &io);
    CU_ASSERT_EQUAL(twins_end_write(sim.twins, &io, &bytes, true).end,
                    2 * bytes.size);
    page[0] = 1;
    CU_ASSERT_EQUAL(twins_write_back(sim.twins, &bytes, NULL, flags), -EIO);
    CU_ASSERT(array_is_zero(flags, bytes.size));
    twins_close(sim.twins, INO);
    twins_destroy(&sim.twins);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(
            test_a_shrunk_file_keeps_its_size_and_pages_through_a_restart),
        UNIT_TEST(test_a_page_without_a_twin_is_neither_cached_nor_written),
        UNIT_TEST(test_no_order_of_steps_loses_a_store_or_undoes_a_write),
    };

    return UNIT_MAIN("twins", tests);
}
