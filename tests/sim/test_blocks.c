/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What small reads cost, in requests and bytes, on a virtual clock.
 * test_readahead.c checks that blocks are never stale.
 */
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include "capstan/file.h"
#include "capstan/tier.h"
#include "client/io/blocks.h"

#include <string.h>

#define MIB (1u << 20)
#define BYTES (7 * MIB)
#define TENSOR 12288u
#define HEADER 512u
#define TENSORS (BYTES / (TENSOR + HEADER))

static struct sim_cluster sim;
static struct rng rng;
static struct capstan_file *writer, *reader;
static uint8_t bytes[BYTES];
static uint64_t asked; /* bytes, by the reader */

static void make_file(const char *path, size_t size)
{
    size_t done;

    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(sim.clients[1], path,
                          CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                          &writer),
        0);
    CU_ASSERT_EQUAL_FATAL(capstan_file_write(writer, 0, bytes, size, &done), 0);
}

static void open_reader(const char *path, unsigned flags)
{
    CU_ASSERT_EQUAL_FATAL(capstan_file_open(sim.clients[0], path,
                                            CAPSTAN_OPEN_READ | flags, NULL,
                                            &reader),
                          0);
}

static void seal(void)
{
    uint64_t ino = capstan_file_ino(writer);

    CU_ASSERT_EQUAL(capstan_file_close(&writer), 0);
    CU_ASSERT_EQUAL_FATAL(capstan_seal(sim.clients[1], ino), 0);
}

static void start(size_t size)
{
    const struct sim_config config = {
        .seed = 1, .ntargets = 2, .nclients = 2, .stripe_size = MIB};

    rng_init(&rng, 1);
    for (size_t i = 0; i < BYTES; i++)
        bytes[i] = (uint8_t)rng_next(&rng);
    asked = 0;
    sim_init(&sim, &config);
    make_file("/f", size);
}

static void stop(void)
{
    CU_ASSERT_EQUAL(capstan_file_close(&reader), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&writer), 0);
    sim_fini(&sim);
}

static void read_at(uint64_t offset, size_t length)
{
    static uint8_t got[MIB];
    size_t done = 0;

    CU_ASSERT_FATAL(capstan_file_read(reader, offset, got, length, &done) ==
                        0 &&
                    done == length && memcmp(got, bytes + offset, done) == 0);
    asked += length;
}

/* Read as HDF5 loads a model: headers and tensors, and nodes of its index. */
static unsigned load(uint64_t pause_ns)
{
    unsigned nreads = 0;

    for (uint64_t i = 0; i < TENSORS; i++, nreads += 2) {
        read_at(i * (TENSOR + HEADER), HEADER);
        read_at(i * (TENSOR + HEADER) + HEADER, TENSOR);
        if (i % 4 == 0) {
            read_at(rng_below(&rng, BYTES - 328), 328);
            nreads++;
        }
        sim_run(&sim, pause_ns);
    }
    return nreads;
}

static void test_a_model_loads_in_a_twentieth_of_the_requests(void)
{
    unsigned nreads;

    start(BYTES);
    open_reader("/f", 0);
    nreads = load(100 * NS_PER_US);
    CU_ASSERT(sim_counter(&sim, COUNTER_reads) <= nreads / 20);
    CU_ASSERT(sim_counter(&sim, COUNTER_bytes_sent) <= asked * 5 / 4);
    stop();
}

static void test_a_sealed_file_needs_no_leases_at_any_pace(void)
{
    unsigned nreads;

    start(BYTES);
    seal();
    open_reader("/f", 0);
    nreads = load(2 * PROTO_LEASE_NS);
    CU_ASSERT(sim_counter(&sim, COUNTER_reads) <= nreads / 40);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_leases), 0);
    stop();
}

static void test_one_read_renews_the_blocks_of_its_column(void)
{
    uint64_t reads, sent;

    start(BYTES);
    open_reader("/f", 0);
    load(0);
    sim_run(&sim, NS_PER_SEC);
    reads = sim_counter(&sim, COUNTER_reads);
    sent = sim_counter(&sim, COUNTER_bytes_sent);
    for (unsigned stripe = 1; stripe < 7; stripe += 2)
        read_at(stripe * MIB + stripe * stripe * 1000, 100);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_reads) - reads, 1);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_bytes_sent) - sent, 100);
    stop();
}

/* Read a part of the file's samples in a shuffled order, each in `calls` reads. */
static void shuffle(size_t size, size_t length, unsigned calls, unsigned part)
{
    static uint32_t order[BYTES / 100];
    uint32_t count = (uint32_t)(size / (length * calls));

    for (uint32_t i = 0; i < count; i++) {
        uint32_t other = (uint32_t)rng_below(&rng, i + 1);

        order[i] = order[other];
        order[other] = i;
    }
    for (uint32_t i = 0; i < count / part; i++)
        for (unsigned call = 0; call < calls; call++)
            read_at(((uint64_t)order[i] * calls + call) * length, length);
}

static void test_shuffled_reads_move_at_most_a_fifth_more(void)
{
    static const struct {
        size_t size, length;
        unsigned calls, part;
    } cases[] = {
        {BYTES, 12288, 1, 1}, {BYTES, 12288, 1, 4}, {BYTES, 1024, 1, 8},
        {MIB, 100, 1, 8},     {MIB, 1024, 1, 1},    {MIB, 12288, 1, 4},
        {BYTES, 4096, 2, 4},  {BYTES, 4096, 4, 2},  {BYTES, 8192, 12, 1},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        uint64_t sent;

        start(cases[i].size);
        open_reader("/f", 0);
        shuffle(cases[i].size, cases[i].length, cases[i].calls, cases[i].part);
        sent = sim_counter(&sim, COUNTER_bytes_sent);
        printf("case %zu: %.3f times the bytes\n", i,
               (double)sent / (double)asked);
        CU_ASSERT(sent <= asked * 6 / 5);
        stop();
    }
}

/* Short streams, with tiny reads beside them, are the worst that a program can do. */
static void test_bytes_read_in_vain_are_bounded(void)
{
    start(BYTES);
    for (unsigned i = 0; i < 40; i++) {
        uint64_t at = rng_below(&rng, BYTES - MIB);

        open_reader("/f", 0);
        for (unsigned j = 0; j < 8; j++)
            read_at(at + j * 30000, 20000 + j);
        for (unsigned j = 0; j < 4; j++)
            read_at(rng_below(&rng, BYTES - 20), 10 + j);
        CU_ASSERT_EQUAL(capstan_file_close(&reader), 0);
    }
    CU_ASSERT(sim_counter(&sim, COUNTER_bytes_sent) <=
              asked * 9 / 8 + 11 * MIB);
    stop();
}

static void test_a_small_sealed_file_comes_with_its_open(void)
{
    static uint8_t got[MIB];
    size_t done;

    start(3901);
    seal();
    open_reader("/f", CAPSTAN_OPEN_AHEAD);
    read_at(0, 3901);
    read_at(7, 100);
    CU_ASSERT_EQUAL(capstan_file_read(reader, 1, got, MIB, &done), 0);
    CU_ASSERT(done == 3900 && memcmp(got, bytes + 1, done) == 0);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_reads), 0);
    stop();
}

static void test_a_small_file_is_not_stale_after_its_open(void)
{
    size_t done;

    start(100);
    open_reader("/f", CAPSTAN_OPEN_AHEAD);
    bytes[5] ^= 0xff;
    CU_ASSERT_EQUAL(capstan_file_write(writer, 0, bytes, 200, &done), 0);
    read_at(0, 200);
    stop();
}

/* Count the requests of Python's calls: fstat, and reads until one is empty. */
static uint64_t requests_to_read(size_t size, size_t first, size_t further,
                                 bool is_sealed)
{
    static uint8_t got[MIB];
    struct capstan_stat stat;
    size_t at = 0, done;
    uint64_t count;

    start(size);
    if (is_sealed)
        seal();
    CU_ASSERT_EQUAL(capstan_stat(sim.clients[0], "/f", &stat), 0);
    count = sim.clients[0]->started;
    open_reader("/f", CAPSTAN_OPEN_AHEAD);
    CU_ASSERT_EQUAL(capstan_inode_stat(sim.clients[0], stat.ino, &stat), 0);
    do {
        CU_ASSERT_EQUAL_FATAL(capstan_file_read(reader, at, got + at,
                                                at == 0 ? first : further,
                                                &done),
                              0);
        at += done;
    } while (done > 0);
    CU_ASSERT(stat.size == size && at == size && memcmp(got, bytes, size) == 0);
    count = sim.clients[0]->started - count;
    stop();
    return count;
}

static void test_a_small_file_takes_one_request_and_a_picture_two(void)
{
    for (int is_sealed = 0; is_sealed < 2; is_sealed++) {
        CU_ASSERT_EQUAL(requests_to_read(0, 8192, 1, is_sealed), 1);
        CU_ASSERT_EQUAL(requests_to_read(4096, 4097, 1, is_sealed), 1);
        CU_ASSERT_EQUAL(requests_to_read(8000, 100, 100, is_sealed), 1);
        CU_ASSERT_EQUAL(requests_to_read(110000, 110001, 1, is_sealed), 2);
        CU_ASSERT_EQUAL(requests_to_read(110000, 8192, 65536, is_sealed), 2);
        CU_ASSERT_EQUAL(requests_to_read(110000, 4096, 4096, is_sealed), 2);
    }
}

static void test_removals_behind_a_reader_wait_once_a_target(void)
{
    char path[16];

    start(0);
    for (unsigned i = 0; i < 50; i++) {
        snprintf(path, sizeof(path), "/%u", i);
        CU_ASSERT_EQUAL(capstan_file_close(&writer), 0);
        make_file(path, 100);
        open_reader(path, CAPSTAN_OPEN_AHEAD);
        CU_ASSERT_EQUAL(capstan_file_close(&reader), 0);
        CU_ASSERT_EQUAL(capstan_unlink(sim.clients[1], path), 0);
    }
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_changes_parked), 2);
    stop();
}

/* Read `count` crops of random places, each of planes of rows. */
static void read_crops(unsigned count, unsigned nplanes, unsigned nrows,
                       size_t length, size_t stride)
{
    size_t distance = (nrows + 9) * stride;

    for (unsigned i = 0; i < count; i++) {
        uint64_t first = rng_below(&rng, BYTES - nplanes * distance);

        for (unsigned plane = 0; plane < nplanes; plane++)
            for (unsigned row = 0; row < nrows; row++)
                read_at(first + plane * distance + row * stride, length);
    }
}

static void test_a_crop_takes_three_requests_and_its_own_bytes(void)
{
    static const struct {
        unsigned nplanes, nrows;
        size_t length, stride;
    } cases[] = {{8, 64, 256, 720},
                 {1, 224, 896, 5760},
                 {32, 32, 128, 512},
                 {3, 5, 8192, 9000},
                 {2, 16, 4, 4000}};

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        start(BYTES);
        open_reader("/f", CAPSTAN_OPEN_AHEAD);
        read_crops(50, cases[i].nplanes, cases[i].nrows, cases[i].length,
                   cases[i].stride);
        printf("crops %zu: %.2f requests, %.3f times the bytes\n", i,
               (double)sim_counter(&sim, COUNTER_reads) / 50,
               (double)sim_counter(&sim, COUNTER_bytes_sent) / (double)asked);
        CU_ASSERT(sim_counter(&sim, COUNTER_reads) <= 50 * 3);
        CU_ASSERT(sim_counter(&sim, COUNTER_bytes_sent) <= asked * 6 / 5);
        stop();
    }
}

static void test_crops_of_changing_sizes_take_a_tenth_of_the_requests(void)
{
    unsigned nreads = 0;

    start(BYTES);
    open_reader("/f", CAPSTAN_OPEN_AHEAD);
    for (unsigned i = 0; i < 100; i++) {
        unsigned nrows = 40 + (unsigned)rng_below(&rng, 60);

        read_crops(1, 3, nrows, 100 + rng_below(&rng, 400), 720);
        nreads += 3 * nrows;
    }
    CU_ASSERT(sim_counter(&sim, COUNTER_reads) <= nreads / 10);
    CU_ASSERT(sim_counter(&sim, COUNTER_bytes_sent) <= 3 * asked);
    stop();
}

/* As HDF5 reads datasets in a shuffled order: a header, and then the values. */
static void test_scattered_pieces_make_a_file_resident(void)
{
    struct capstan_file_traffic traffic;

    start(BYTES);
    seal();
    open_reader("/f", CAPSTAN_OPEN_AHEAD);
    for (unsigned i = 0; i < 4000; i++) {
        read_at(rng_below(&rng, BYTES - 512), 512);
        read_at(rng_below(&rng, BYTES - 4096), 4096);
    }
    capstan_file_traffic(reader, &traffic);
    CU_ASSERT_EQUAL(traffic.requests, sim_counter(&sim, COUNTER_reads));
    CU_ASSERT_EQUAL(traffic.bytes, sim_counter(&sim, COUNTER_bytes_sent));
    CU_ASSERT(traffic.requests <= 250 && traffic.bytes <= BYTES + MIB);
    stop();
}

static void test_resident_blocks_are_bounded(void)
{
    struct capstan_file *files[8];
    const struct block_cache *cache;

    start(BYTES);
    cache = &sim.clients[0]->blocks;
    for (unsigned i = 0; i < 8; i++) {
        open_reader("/f", CAPSTAN_OPEN_AHEAD);
        files[i] = reader;
    }
    for (unsigned i = 0; i < 8 * 1000; i++) {
        reader = files[i % 8];
        read_at(rng_below(&rng, BYTES - 2000), 1000 + rng_below(&rng, 1000));
    }
    CU_ASSERT_EQUAL(cache->nresident, BLOCKS_RESIDENT_MAX);
    CU_ASSERT(sim_counter(&sim, COUNTER_bytes_sent) <=
              asked + (BLOCKS_RESIDENT_MAX + 1) * MIB);
    for (unsigned i = 0; i < 8; i++)
        CU_ASSERT_EQUAL(capstan_file_close(&files[i]), 0);
    CU_ASSERT(cache->nused == 0 && cache->nresident == 0);
    reader = NULL;
    stop();
}

static void test_sparse_samples_move_their_own_bytes(void)
{
    start(BYTES);
    open_reader("/f", CAPSTAN_OPEN_AHEAD);
    read_at(0, 8);
    read_crops(3, 2, 8, 2048, 4096);
    for (unsigned i = 1; i <= 8000; i++) {
        read_at(rng_below(&rng, BYTES / 2048) * 2048, 2048);
        if (i >= 500)
            CU_ASSERT_FATAL(sim_counter(&sim, COUNTER_bytes_sent) <=
                            asked * 6 / 5);
    }
    stop();
}

/* One sample from each file of 200 KB: the opens bring only their first bytes. */
static void test_a_sparse_reader_gets_no_whole_files(void)
{
    start(200000);
    for (unsigned i = 0; i < 100; i++) {
        open_reader("/f", CAPSTAN_OPEN_AHEAD);
        read_at(rng_below(&rng, 97) * 2048, 2048);
        CU_ASSERT_EQUAL(capstan_file_close(&reader), 0);
    }
    CU_ASSERT(sim_counter(&sim, COUNTER_bytes_sent) <=
              asked + 100 * CLI_AHEAD_MAX);
    stop();
}

static void test_a_signature_brings_the_header(void)
{
    start(BYTES);
    open_reader("/f", CAPSTAN_OPEN_AHEAD);
    read_at(0, 8);
    read_at(0, 9);
    read_at(96, 512);
    read_at(1400, 328);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_reads), 1);
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_model_loads_in_a_twentieth_of_the_requests),
        UNIT_TEST(test_a_sealed_file_needs_no_leases_at_any_pace),
        UNIT_TEST(test_one_read_renews_the_blocks_of_its_column),
        UNIT_TEST(test_shuffled_reads_move_at_most_a_fifth_more),
        UNIT_TEST(test_bytes_read_in_vain_are_bounded),
        UNIT_TEST(test_a_small_sealed_file_comes_with_its_open),
        UNIT_TEST(test_a_small_file_takes_one_request_and_a_picture_two),
        UNIT_TEST(test_removals_behind_a_reader_wait_once_a_target),
        UNIT_TEST(test_a_small_file_is_not_stale_after_its_open),
        UNIT_TEST(test_a_crop_takes_three_requests_and_its_own_bytes),
        UNIT_TEST(test_crops_of_changing_sizes_take_a_tenth_of_the_requests),
        UNIT_TEST(test_scattered_pieces_make_a_file_resident),
        UNIT_TEST(test_resident_blocks_are_bounded),
        UNIT_TEST(test_sparse_samples_move_their_own_bytes),
        UNIT_TEST(test_a_sparse_reader_gets_no_whole_files),
        UNIT_TEST(test_a_signature_brings_the_header),
    };

    return UNIT_MAIN("sim/blocks", tests);
}
