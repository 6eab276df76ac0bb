/* SPDX-License-Identifier: BSD-3-Clause */
/* Large reads over links on which every tenth transfer breaks. None could end
 * if each try began at its first byte. */
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include "base/rng.h"

#include <capstan/file.h>
#include <capstan/gather.h>

#include <string.h>

constexpr size_t STRIPE = 4096;
constexpr size_t SIZE = (2 << 20) + 1000;
constexpr size_t ROOM = 3 << 20;

static struct sim_cluster sim;
static struct capstan_file *file;
static uint8_t model[SIZE], seen[ROOM], wanted[ROOM];

/* Writes of one stripe travel in messages, which no transfer breaks. */
static void write_file(struct rng *rng)
{
    constexpr unsigned flags =
        CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE;
    size_t done;

    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(sim.clients[0], "/f", flags, nullptr, &file), 0);
    for (size_t at = 0; at < SIZE; at++)
        model[at] = (uint8_t)rng_below(rng, 256);
    for (size_t at = 0; at < SIZE; at += STRIPE) {
        size_t length = SIZE - at < STRIPE ? SIZE - at : STRIPE;

        if (rng_chance(rng, 5) && length == STRIPE)
            memset(model + at, 0, length); /* a hole */
        else
            CU_ASSERT_EQUAL_FATAL(
                capstan_file_write(file, at, model + at, length, &done), 0);
    }
}

/* Run `read`, which fills `seen` and `wanted`, with and without pinning. */
static void play(void (*read)(void))
{
    for (unsigned round = 0; round < 4; round++) {
        struct sim_config config = {.seed = unit_seed() + round,
                                    .ntargets = 1 + round,
                                    .nclients = 1,
                                    .stripe_size = STRIPE,
                                    .break_percent = 10,
                                    .pins_memory = round % 2 == 1,
                                    .timeout_ms = 600000};
        struct rng rng;

        rng_init(&rng, config.seed);
        sim_init(&sim, &config);
        write_file(&rng);
        memset(seen, 0xee, ROOM);
        memset(wanted, 0xee, ROOM);
        read();
        sim_run(&sim, 10 * NS_PER_SEC); /* no late transfer may land */
        CU_ASSERT_EQUAL(memcmp(seen, wanted, ROOM), 0);
        CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
        sim_fini(&sim);
    }
}

static void read_beyond_the_end(void)
{
    size_t done = 0;

    CU_ASSERT_EQUAL(capstan_file_read(file, 7, seen, ROOM, &done), 0);
    CU_ASSERT_EQUAL(done, SIZE - 7);
    memcpy(wanted, model + 7, SIZE - 7);
}

static void read_vector(void)
{
    struct capstan_run run = {.offset = 100,
                              .length = 3000,
                              .count = 400,
                              .stride = 5000,
                              .memory = seen,
                              .mem_stride = 7000};
    uint64_t done = 0;

    CU_ASSERT_EQUAL(capstan_file_readv(file, &run, 1, &done), 0);
    CU_ASSERT_EQUAL(done, run.length * run.count);
    for (size_t i = 0; i < run.count; i++)
        memcpy(wanted + i * run.mem_stride, model + run.offset + i * run.stride,
               run.length);
}

static void read_list(void)
{
    static struct capstan_run runs[1000];
    uint64_t done = 0;

    for (size_t i = 0; i < 1000; i++) {
        runs[i] = (struct capstan_run){.offset = i * 389 % 1000 * 2000,
                                       .length = 1500,
                                       .count = 1,
                                       .memory = seen + i * 3000};
        memcpy(wanted + i * 3000, model + runs[i].offset, 1500);
    }
    CU_ASSERT_EQUAL(capstan_file_readv(file, runs, 1000, &done), 0);
    CU_ASSERT_EQUAL(done, 1000 * 1500);
}

static void read_gather(void)
{
    struct capstan_piece pieces[20];

    for (size_t i = 0; i < 20; i++) {
        pieces[i] = (struct capstan_piece){.file = file,
                                           .offset = i * 100001,
                                           .length = 90000,
                                           .memory = seen + i * 110000};
        memcpy(wanted + i * 110000, model + pieces[i].offset, 90000);
    }
    CU_ASSERT_EQUAL(capstan_gather_read(sim.clients[0], pieces, 20), 0);
}

static void test_a_read_beyond_the_end_ends(void)
{
    play(read_beyond_the_end);
}

static void test_a_vector_ends(void)
{
    play(read_vector);
}

static void test_a_list_ends(void)
{
    play(read_list);
}

static void test_a_gather_ends(void)
{
    play(read_gather);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_read_beyond_the_end_ends),
        UNIT_TEST(test_a_vector_ends),
        UNIT_TEST(test_a_list_ends),
        UNIT_TEST(test_a_gather_ends),
    };

    return UNIT_MAIN("reads over breaking links", tests);
}
