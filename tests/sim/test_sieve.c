/* SPDX-License-Identifier: BSD-3-Clause */
/* Lists of small pieces with holes on a simulated cluster: clients write into the
 * same blocks at once, and targets touch each block about once for each list. */
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include <capstan/file.h>

#include <string.h>

#define CLIENTS 3u
#define SPAN (600u << 10)
#define PIECES_MAX 4000u

static struct sim_cluster sim;
static uint8_t model[SPAN], fresh[SPAN], seen[SPAN];
static uint64_t model_size;
static struct client {
    struct capstan_file *file;
    struct capstan_request *request;
    struct capstan_run runs[PIECES_MAX];
    size_t nruns;
} clients[CLIENTS];

static void start(struct sim_config config)
{
    config.ntargets = 2;
    config.nclients = CLIENTS;
    config.timeout_ms = 600000;
    sim_init(&sim, &config);
    memset(model, 0, SPAN);
    model_size = 0;
    for (unsigned i = 0; i < CLIENTS; i++)
        CU_ASSERT_EQUAL_FATAL(capstan_file_open(sim.clients[i], "/f",
                                                CAPSTAN_OPEN_READ |
                                                    CAPSTAN_OPEN_WRITE |
                                                    CAPSTAN_OPEN_CREATE,
                                                NULL, &clients[i].file),
                              0);
}

static void stop(void)
{
    for (unsigned i = 0; i < CLIENTS; i++)
        CU_ASSERT_EQUAL(capstan_file_close(&clients[i].file), 0);
    sim_fini(&sim);
}

/* Deal pieces of new bytes out to the clients, or to nobody. A few are long. */
static void deal(struct rng *rng)
{
    uint64_t scale = 4u << rng_below(rng, 10), at = rng_below(rng, SPAN / 4);
    uint64_t longest = 5000u << rng_below(rng, 6);
    uint64_t left = 1 + rng_below(rng, PIECES_MAX);

    for (unsigned i = 0; i < CLIENTS; i++)
        clients[i].nruns = 0;
    for (uint64_t length; left-- > 0; at += length) {
        struct client *owner = &clients[rng_below(rng, CLIENTS)];

        length = 1 + rng_below(rng, rng_chance(rng, 1) ? longest : scale);
        if (at + length > SPAN)
            return;
        if (rng_chance(rng, 25))
            continue;
        for (uint64_t i = at; i < at + length; i++)
            model[i] = fresh[i] = (uint8_t)rng_next(rng);
        if (model_size < at + length)
            model_size = at + length;
        owner->runs[owner->nruns++] =
            (struct capstan_run){at, length, 0, 1, fresh + at, 0};
    }
}

static void move_all(bool is_write)
{
    uint64_t bytes;

    for (struct client *c = clients; c < clients + CLIENTS; c++)
        CU_ASSERT_EQUAL_FATAL(
            (is_write ? capstan_file_writev_start : capstan_file_readv_start)(
                c->file, c->runs, c->nruns, &c->request),
            0);
    for (struct client *c = clients; c < clients + CLIENTS; c++)
        CU_ASSERT_EQUAL(capstan_request_wait(&c->request, &bytes), 0);
}

static void write_and_compare(struct rng *rng)
{
    size_t done;

    memset(fresh, 0, SPAN);
    deal(rng);
    move_all(true);
    memcpy(seen, fresh, SPAN);
    memset(fresh, 0, SPAN);
    move_all(false);
    CU_ASSERT_EQUAL(memcmp(seen, fresh, SPAN), 0);
    CU_ASSERT_EQUAL(capstan_file_read(clients->file, 0, seen, SPAN, &done), 0);
    CU_ASSERT_EQUAL(done, model_size);
    CU_ASSERT_EQUAL(memcmp(seen, model, model_size), 0);
}

/* Write a vector from packed memory, and read a longer one, which may pass the end. */
static void move_vector(struct rng *rng)
{
    struct capstan_run run = {.offset = rng_below(rng, SPAN / 4),
                              .memory = fresh};
    uint64_t bytes, there = 0, most;

    run.length = 1 + rng_below(rng, 4u << rng_below(rng, 12));
    run.stride = run.length + rng_below(rng, 4u << rng_below(rng, 12));
    run.mem_stride = (int64_t)run.length;
    most = (SPAN - run.offset) / run.stride;
    run.count = 1 + (rng_below(rng, most) >> rng_below(rng, 6));
    for (uint64_t i = 0; i < run.count * run.length; i++) {
        uint64_t at = run.offset + i / run.length * run.stride + i % run.length;

        model[at] = fresh[i] = (uint8_t)rng_next(rng);
        model_size = at < model_size ? model_size : at + 1;
    }
    CU_ASSERT_EQUAL(capstan_file_writev(clients->file, &run, 1, &bytes), 0);
    run.offset /= 2;
    run.count = 2 * run.count < most ? 2 * run.count : most;
    CU_ASSERT_EQUAL(capstan_file_readv(clients->file, &run, 1, &bytes), 0);
    for (uint64_t i = 0; i < run.count * run.length; i++) {
        uint64_t at = run.offset + i / run.length * run.stride + i % run.length;

        if (at < model_size)
            seen[there++] = model[at];
    }
    CU_ASSERT_EQUAL(bytes, there);
    CU_ASSERT_EQUAL(memcmp(seen, fresh, there), 0);
}

static void test_writers_of_one_block_keep_each_others_bytes(void)
{
    struct rng rng;

    rng_init(&rng, unit_seed());
    for (unsigned i = 0; i < 8; i++) {
        start((struct sim_config){.seed = rng_next(&rng),
                                  .ncopies = 1 + i % 2,
                                  .stripe_size = 8192u << i});
        for (unsigned k = 0; k < 6; k++) {
            move_vector(&rng);
            write_and_compare(&rng);
        }
        stop();
    }
}

static void test_a_list_costs_each_block_once(void)
{
    const struct capstan_run run = {0, 24, 60, SPAN / 60, fresh, 24};
    uint64_t bytes;
    size_t done;

    start((struct sim_config){.seed = 1, .stripe_size = 1u << 20});
    CU_ASSERT_EQUAL(capstan_file_write(clients->file, 0, model, SPAN, &done),
                    0);
    CU_ASSERT_EQUAL(capstan_file_writev(clients->file, &run, 1, &bytes), 0);
    CU_ASSERT_EQUAL(capstan_file_readv(clients->file, &run, 1, &bytes), 0);
    bytes = sim_counter(&sim, COUNTER_device_bytes_read);
    CU_ASSERT(bytes >= 2 * SPAN && bytes < 2 * SPAN + SPAN / 5);
    CU_ASSERT(sim_counter(&sim, COUNTER_write_extents) < 16);
    CU_ASSERT(sim_counter(&sim, COUNTER_read_extents) < 16);
    stop();
}

/* As in a land model, where a polar cap is one piece among many coasts. */
static void test_few_long_pieces_leave_a_list_cheap(void)
{
    struct capstan_run *runs = clients->runs;
    uint64_t bytes;
    size_t n = 0;

    start((struct sim_config){.seed = 1, .stripe_size = 1u << 20});
    for (uint64_t at = 0; at < SPAN - 20000; at += runs[n++].length + 100)
        runs[n] = (struct capstan_run){
            at, n % 250 == 0 ? 17000 : 200 + n % 7, 0, 1, fresh + at, 0};
    CU_ASSERT_EQUAL(capstan_file_writev(clients->file, runs, n, &bytes), 0);
    CU_ASSERT_EQUAL(capstan_file_readv(clients->file, runs, n, &bytes), 0);
    CU_ASSERT(sim_counter(&sim, COUNTER_rma_reads) < 16);
    CU_ASSERT(sim_counter(&sim, COUNTER_rma_writes) < 16);
    CU_ASSERT(sim_counter(&sim, COUNTER_write_extents) < 16);
    CU_ASSERT(sim_counter(&sim, COUNTER_read_extents) < 16);
    stop();
}

/* A narrow column of a wide table has a few bytes in each stripe. */
static void test_a_dispersed_vector_needs_no_rma(void)
{
    struct capstan_run run = {100, 24, 3001, 3000, fresh, 24};
    uint64_t bytes;
    struct rng rng;
    size_t done;

    rng_init(&rng, unit_seed());
    start((struct sim_config){.seed = 3, .stripe_size = 8192});
    for (uint64_t i = 0; i < run.count * run.length; i++)
        fresh[i] = (uint8_t)rng_next(&rng);
    CU_ASSERT_EQUAL(capstan_file_writev(clients->file, &run, 1, &bytes), 0);
    run.memory = seen;
    CU_ASSERT_EQUAL(capstan_file_readv(clients[1].file, &run, 1, &bytes), 0);
    CU_ASSERT_EQUAL(bytes, run.count * run.length);
    CU_ASSERT_EQUAL(memcmp(seen, fresh, bytes), 0);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_rma_reads), 0);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_rma_writes), 0);
    for (uint64_t i = 0; i < run.count; i += 97) {
        CU_ASSERT_EQUAL(capstan_file_read(clients->file,
                                          run.offset + i * run.stride, seen,
                                          run.length, &done),
                        0);
        CU_ASSERT_EQUAL(memcmp(seen, fresh + i * run.length, run.length), 0);
    }
    stop();
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_writers_of_one_block_keep_each_others_bytes),
        UNIT_TEST(test_a_list_costs_each_block_once),
        UNIT_TEST(test_few_long_pieces_leave_a_list_cheap),
        UNIT_TEST(test_a_dispersed_vector_needs_no_rma),
    };

    return UNIT_MAIN("sieving", tests);
}
