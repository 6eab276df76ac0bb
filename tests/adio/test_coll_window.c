/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Collectives with many transfers under way. Windows follow the time that
 * transfers take, and stay small on one machine. So the linker leads the engine
 * here for their sizes, which are drawn anew each time that it asks.
 */
#include "test_coll.h"

#include "adio/coll/core/context.h"

#include <errno.h>

#define RANK_BYTES (1536u << 10) /* 12 rounds, if each rank aggregates */
#define PIECE 2048u
#define ROUND_MOST (1u << 20) /* cb_buffer_size: room for 15 slots */

static struct {
    bool is_on;
    struct rng rng;
} drawing;

unsigned __real_coll_window_size(const struct coll_window *window);
unsigned __wrap_coll_window_size(const struct coll_window *window);

unsigned __wrap_coll_window_size(const struct coll_window *window)
{
    const struct coll_window_limits *limits = &window->limits;

    if (!drawing.is_on)
        return __real_coll_window_size(window);
    if (rng_chance(&drawing.rng, 30))
        return limits->most;
    return limits->least +
           (unsigned)rng_below(&drawing.rng, limits->most - limits->least + 1);
}

static uint64_t file_size(void)
{
    return RANK_BYTES * (uint64_t)test.size;
}

/* Pieces dealt out to so many groups of ranks. */
static void deal(struct access *access, uint64_t ngroups)
{
    uint64_t count = file_size() / PIECE / ngroups;

    access_init(access, count * PIECE);
    access_add(access, (unsigned)test.rank % ngroups * PIECE, PIECE,
               ngroups * PIECE, count, 0, PIECE);
}

static void read_right(struct adio_file *file, uint64_t ngroups,
                       uint64_t version, uint64_t size)
{
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    deal(&access, ngroups);
    CHECK(coll_run(file, COLL_READ, access.runs, access.n, NULL, &bytes,
                   &error) == 0);
    CHECK(bytes == access_bytes_below(&access, size));
    CHECK(access_holds(&access, version, size));
    access_fini(&access);
}

static void write_right(struct adio_file *file, uint64_t version)
{
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    deal(&access, (unsigned)test.size);
    access_load(&access, version);
    CHECK(coll_run(file, COLL_WRITE, access.runs, access.n, NULL, &bytes,
                   &error) == 0);
    CHECK(bytes == RANK_BYTES);
    access_fini(&access);
}

static void open_with(struct adio_file *file, enum adio_strategy strategy)
{
    file_open(file);
    file->hints.strategy = strategy;
    file->hints.cb_buffer_size = ROUND_MOST;
    file->hints.cb_nodes = (uint32_t)test.size;
}

/* The storage of one rank fails once, somewhere within its transfers. */
static void plant_fault(struct rng *common)
{
    int where = (int)rng_below(common, (unsigned)test.size);
    int countdown = 1 + (int)rng_below(common, 10);

    fault_set((struct fault){.code = -EIO});
    if (rng_chance(common, 50))
        fault.start_countdown = test.rank == where ? countdown : 0;
    else
        fault.test_countdown = test.rank == where ? countdown : 0;
}

static void test_rounds_fill_many_buffers(struct rng *common)
{
    const struct coll_context *context;
    struct adio_file file;

    test.what = "many rounds under way";
    open_with(&file, ADIO_STRATEGY_TWO_PHASE);
    write_right(&file, test.seed + 1);
    context = file.coll;
    CHECK(sum_of(context->buffers[2] != NULL) > 0);
    CHECK(context->buffers[COLL_BUFFERS_MAX - 1] == NULL);
    read_right(&file, 2, test.seed + 1, file_size());
    plant_fault(common);
    write_right(&file, test.seed);
    plant_fault(common);
    read_right(&file, 2, test.seed, file_size());
    fault_set((struct fault){0});
    file_close(&file);
}

static void test_chunks_fill_wide_windows(struct rng *common)
{
    struct adio_file file;

    test.what = "many chunks under way";
    open_with(&file, ADIO_STRATEGY_SHARE);
    for (uint64_t ngroups = 1; ngroups <= 2; ngroups++) {
        read_right(&file, ngroups, test.seed, file_size());
        CHECK(sum_of(file.explain.bytes_storage) == file_size());
        if (ngroups == (unsigned)test.size) {
            /* No byte is shared, and no rank takes over a direct read. */
            CHECK(file.explain.strategy == ADIO_STRATEGY_DIRECT);
            break;
        }
        plant_fault(common);
        read_right(&file, ngroups, test.seed, file_size());
        fault_set((struct fault){0});
    }
    file_close(&file);
}

static void test_the_file_ends_within_the_window(struct rng *common)
{
    uint64_t size = rng_below(common, file_size());
    struct adio_file file;

    test.what = "the end of the file, with many transfers under way";
    file_fill(test.seed, size);
    open_with(&file, ADIO_STRATEGY_SHARE);
    read_right(&file, 1, test.seed, size);
    file.hints.strategy = ADIO_STRATEGY_TWO_PHASE;
    read_right(&file, 2, test.seed, size);
    file_close(&file);
}

void test_windows(uint64_t seed)
{
    struct rng common;

    if (nodes_here() == 1)
        return;
    test.seed = seed;
    rng_init(&common, seed);
    rng_init(&drawing.rng, seed + 1 + (unsigned)test.rank);
    drawing.is_on = true;
    fault.layout = (struct adio_layout){.stripe_size = 256u << 10, .width = 4};
    file_zero(file_size());
    test_rounds_fill_many_buffers(&common);
    test_chunks_fill_wide_windows(&common);
    test_the_file_ends_within_the_window(&common);
    fault.layout = (struct adio_layout){0};
    drawing.is_on = false;
}
