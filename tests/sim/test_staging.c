/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes where registering pins memory, and large memory may be
 * refused. Many requests at once compete for the session's bounce buffers, while
 * messages are dropped, repeated and reordered. Each read is compared with what
 * was written, and the bytes between its pieces must stay untouched.
 *
 *     test_staging [SEED [COUNT]]    seeds SEED .. SEED + COUNT - 1
 */
#include "sim/sim_cluster.h"

#include "capstan/file.h"
#include "client/io/pack.h"

#include "tests/base/seed.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define FILE_BYTES (3u << 20)
#define REQUESTS (IO_BOUNCES_MAX + 8)
#define UNTOUCHED 0xa5

static struct sim_cluster sim;
static struct rng rng;
static uint64_t seed;
static uint8_t content[FILE_BYTES];

static void require(bool is_so, const char *what)
{
    if (is_so)
        return;
    fprintf(stderr, "test_staging: seed %llu: %s (%s)\n",
            (unsigned long long)seed, what,
            capstan_session_error(sim.clients[0]));
    exit(1);
}

static size_t extent(const struct capstan_run *run)
{
    return run->count * (size_t)run->mem_stride;
}

static struct capstan_run draw_run(void)
{
    static const uint32_t most[] = {3000, 40000, 400000, FILE_BYTES / 3};
    struct capstan_run run = {
        .length = 1 + rng_below(&rng, most[rng_below(&rng, 4)])};

    run.count = 1 + rng_below(&rng, FILE_BYTES / 3 / run.length % 200 + 1);
    run.stride = run.length + rng_below(&rng, run.length / 4 + 1);
    run.offset = rng_below(&rng, FILE_BYTES - run.count * run.stride + 1);
    run.mem_stride = (int64_t)(run.length * (1 + rng_below(&rng, 3)));
    run.memory = malloc(extent(&run));
    require(run.memory != NULL, "no memory");
    memset(run.memory, UNTOUCHED, extent(&run));
    return run;
}

static void compare(const struct capstan_run *run)
{
    for (uint64_t i = 0; i < run->count; i++) {
        uint8_t *block = (uint8_t *)run->memory + i * (size_t)run->mem_stride;

        require(memcmp(block, content + run->offset + i * run->stride,
                       run->length) == 0,
                "wrong bytes");
        require(run->mem_stride == (int64_t)run->length ||
                    block[run->length] == UNTOUCHED,
                "bytes outside the pieces");
    }
}

static void read_many(struct capstan_file *file)
{
    struct capstan_request *requests[REQUESTS];
    struct capstan_run runs[REQUESTS];
    uint64_t done;

    for (unsigned i = 0; i < REQUESTS; i++) {
        runs[i] = draw_run();
        require(capstan_file_readv_start(file, &runs[i], 1, &requests[i]) == 0,
                "start");
    }
    for (unsigned i = REQUESTS; i-- > 0;) {
        require(capstan_request_wait(&requests[i], &done) == 0 &&
                    done == runs[i].length * runs[i].count,
                "read");
        compare(&runs[i]);
        free(runs[i].memory);
    }
}

static void play(void)
{
    static const uint32_t stripes[] = {4096, 65536, 1u << 20};
    struct sim_config config = {
        .seed = seed,
        .has_wrong_clocks = true,
        .ntargets = 1 + (unsigned)rng_below(&rng, SIM_TARGETS_MAX),
        .nclients = 1,
        .stripe_size = stripes[seed % 3],
        .timeout_ms = 600000,
        .drop_percent = seed % 2 * 3,
        .reorder_percent = seed % 2 * 10,
        .pins_memory = true,
        .register_max = IO_BOUNCE_BYTES,
    };
    struct capstan_file *file;
    size_t done;

    sim_init(&sim, &config);
    for (size_t i = 0; i < FILE_BYTES; i++)
        content[i] = (uint8_t)rng_next(&rng);
    require(capstan_file_open(sim.clients[0], "/file",
                              CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE |
                                  CAPSTAN_OPEN_CREATE,
                              NULL, &file) == 0,
            "open");
    require(capstan_file_write(file, 0, content, FILE_BYTES, &done) == 0,
            "write");
    read_many(file);
    require(sim.clients[0]->nbounces > 0, "nothing was staged");
    require(capstan_file_close(&file) == 0, "close");
    sim_fini(&sim);
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 0) : unit_seed();
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 0) : 6;

    for (seed = first; seed < first + count; seed++) {
        printf("seed %llu\n", (unsigned long long)seed);
        rng_init(&rng, seed);
        play();
    }
    return 0;
}
