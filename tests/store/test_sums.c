/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checked objects: the contract over obj_mem and over obj_files; then flips and
 * what is written when. Operations that share blocks: test_sums_join.c;
 * crashes: test_sums_crash.c.
 */
#include "store/sums/format.h"

#include "base/crc32c.h"
#include "base/err.h"
#include "base/rng.h"
#include "tests/store/sums_kit.h"

#include <string.h>

static void test_from_here_on_the_store_is_real(void)
{
    obj_fixture.driver = &over_files;
    obj_fixture.rounds = 200;
}

static void test_from_here_on_io_is_direct(void)
{
    obj_fixture.config.is_direct = true;
}

static void test_from_here_on_the_store_is_simulated(void)
{
    obj_fixture.driver = &over_mem;
}

/* Let quiet objects become clean. */
static void clean(struct obj_store *store)
{
    for (unsigned i = 0; i < 1000 && stats_of(store).objects_dirty > 0; i++) {
        clock_virtual_set(&kit.now, kit.now.now_ns + NS_PER_SEC);
        obj_poll(store);
        drain_to(store, 0);
    }
    CU_ASSERT_EQUAL(stats_of(store).objects_dirty, 0);
}

static void test_direct_and_cached_io_agree(void)
{
    enum { SIZE = 16 * SUMS_BLOCK };
    static alignas(4096) char bytes[SIZE], out[SIZE];
    struct obj_store *store = fixture_open();
    struct rng rng;
    uint64_t at, n;

    rng_init(&rng, unit_seed());
    for (unsigned i = 0; i < 300; i++) {
        at = rng_below(&rng, 16);
        n = 1 + rng_below(&rng, 16 - at);
        at *= SUMS_BLOCK;
        n *= SUMS_BLOCK;
        if (rng_chance(&rng, 50)) {
            at += rng_below(&rng, 100);
            n = 1 + rng_below(&rng, n - 100);
        }
        random_bytes(&rng, bytes + at, n);
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, at, bytes + at, n),
                        (int64_t)n);
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, at, out + at, n),
                        (int64_t)n);
        CU_ASSERT_EQUAL(memcmp(bytes + at, out + at, n), 0);
    }
    n = (uint64_t)do_io(store, OBJ_READ, INO, 0, out, SIZE);
    CU_ASSERT_EQUAL(n, size_of(store, INO));
    CU_ASSERT_EQUAL(memcmp(bytes, out, n), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_sum_of_zeros_is_kept_as_zero(void)
{
    static const char zeros[SUMS_BLOCK];

    CU_ASSERT_EQUAL(crc32c(0, zeros, sizeof(zeros)), SUMS_ZERO_CRC);
    CU_ASSERT_EQUAL(sums_of_block(zeros, sizeof(zeros)), 0);
    CU_ASSERT_EQUAL(sums_of_block(zeros, 100), 0);
}

/* Every bit of a block matters, and only reads that touch the block fail. */
static void test_every_flip_of_data_is_found(void)
{
    enum { SIZE = 3 * SUMS_BLOCK + 1000 };
    struct obj_store *store = fixture_open();
    static char bytes[SIZE], out[SIZE];
    struct rng rng;

    rng_init(&rng, unit_seed());
    random_bytes(&rng, bytes, SIZE);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, SIZE), SIZE);
    for (unsigned i = 0; i < 2000; i++) {
        uint64_t at = rng_below(&rng, SIZE), block = at / SUMS_BLOCK;
        uint64_t other = (block + 1) % 4 * SUMS_BLOCK;
        unsigned bit = (unsigned)rng_below(&rng, 8);

        flip(0, at, bit);
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, at, out, 1), -ERR_CORRUPT);
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, SIZE),
                        -ERR_CORRUPT);
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, other, out, 1000), 1000);
        CU_ASSERT_EQUAL(memcmp(out, bytes + other, 1000), 0);
        flip(0, at, bit);
    }
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, SIZE), SIZE);
    CU_ASSERT_EQUAL(stats_of(store).mismatches, 4000);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* Into the second page of `room`, as far into it as `at` is into a block. */
static int64_t read_with_margins(struct obj_store *store, char *room,
                                 uint64_t at, size_t n)
{
    struct obj_io io = {.verb = OBJ_READ,
                        .ino = INO,
                        .offset = at,
                        .length = n,
                        .memory = room + SUMS_BLOCK + at % SUMS_BLOCK,
                        .has_margins = true,
                        .done = ended};

    obj_submit(store, &io);
    drain_to(store, 0);
    return io.result;
}

static void test_margins_take_the_rest_of_blocks_and_no_more(void)
{
    enum { BLOCKS = 12, SIZE = BLOCKS * SUMS_BLOCK + 1000 };
    static alignas(4096) char room[(BLOCKS + 4) * SUMS_BLOCK];
    static char bytes[SIZE];
    struct obj_store *store = fixture_open();
    struct rng rng;
    size_t start, past, n;
    uint64_t at;

    rng_init(&rng, unit_seed());
    random_bytes(&rng, bytes, SIZE);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, SIZE), SIZE);
    for (unsigned i = 0; i < 1000; i++) {
        at = rng_below(&rng, SIZE);
        n = 1 + rng_below(&rng, SIZE - at);
        start = SUMS_BLOCK + at % SUMS_BLOCK;
        past = (start + n + SUMS_BLOCK - 1) / SUMS_BLOCK * SUMS_BLOCK;
        memset(room, 'g', sizeof(room));
        CU_ASSERT_EQUAL(read_with_margins(store, room, at, n), (int64_t)n);
        CU_ASSERT_EQUAL(memcmp(room + start, bytes + at, n), 0);
        CU_ASSERT_EQUAL(room[SUMS_BLOCK - 1], 'g');
        CU_ASSERT_EQUAL(room[past], 'g');
    }
    at = SUMS_BLOCK + 100;
    n = 5 * SUMS_BLOCK;
    for (unsigned i = 0; i < 2; i++) { /* beside what is asked for */
        flip(0, i == 0 ? at - 1 : at + n, 3);
        CU_ASSERT_EQUAL(read_with_margins(store, room, at, n), -ERR_CORRUPT);
        flip(0, i == 0 ? at - 1 : at + n, 3);
    }
    CU_ASSERT_EQUAL(read_with_margins(store, room, at, n), (int64_t)n);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_a_write_launders_no_flip(void)
{
    struct obj_store *store = fixture_open();
    char bytes[2 * SUMS_BLOCK], out[2 * SUMS_BLOCK];

    memset(bytes, 'w', sizeof(bytes));
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, 8192), 8192);
    flip(0, 5000, 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 6000, "x", 1), -ERR_CORRUPT);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 4000, bytes, 200),
                    -ERR_CORRUPT);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 6000, NULL, 0),
                    -ERR_CORRUPT);
    CU_ASSERT_EQUAL(size_of(store, INO), 8192);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 4200, out, 9), -ERR_CORRUPT);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 4096, bytes, 4096), 4096);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 8192), 8192);
    CU_ASSERT_EQUAL(memcmp(bytes, out, 8192), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* The block in which the object ended is not read, and yet its sum is that of
 * all that was ever written to it. */
static void test_a_write_behind_the_end_launders_no_flip(void)
{
    struct obj_store *store = fixture_open();
    char bytes[4 * SUMS_BLOCK], out[4 * SUMS_BLOCK];

    for (unsigned i = 0; i < sizeof(bytes); i++)
        bytes[i] = (char)(i * 31 + i / 256);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, 5000), 5000);
    flip(0, 4500, 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 5000, bytes + 5000, 4000),
                    4000);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 5000, out, 9), -ERR_CORRUPT);
    flip(0, 4500, 1);
    /* with a hole in the block */
    memset(bytes + 9000, 0, 100);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 9100, bytes + 9100,
                          sizeof(bytes) - 9100),
                    sizeof(bytes) - 9100);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, sizeof(out)),
                    sizeof(out));
    CU_ASSERT_EQUAL(memcmp(bytes, out, sizeof(out)), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* Ranks write their transfers in turn, and some are ahead of others. */
static void test_writes_among_zeros_read_nothing(void)
{
    enum { N = 9, SIZE = 5001 };
    static const unsigned order[N] = {4, 2, 3, 0, 8, 1, 7, 5, 6};
    struct obj_store *store = fixture_open();
    char bytes[N * SIZE], out[N * SIZE];
    uint64_t at;

    for (unsigned i = 0; i < sizeof(bytes); i++)
        bytes[i] = (char)(i * 31 + i / 256);
    for (unsigned i = 0; i < N; i++) {
        at = (uint64_t)order[i] * SIZE;
        if (i > 0) /* the write, and nothing else */
            obj_mem_disk_fault(obj_fixture.config.disk, 1, EIO);
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, at, bytes + at, SIZE),
                        SIZE);
        obj_mem_disk_fault(obj_fixture.config.disk, -1, 0);
    }
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, sizeof(out)),
                    sizeof(out));
    CU_ASSERT_EQUAL(memcmp(bytes, out, sizeof(out)), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_a_write_among_zeros_launders_no_flip(void)
{
    struct obj_store *store = fixture_open();
    char out[100];

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 20000, "z", 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 5000, "abcdef", 6), 6);
    for (unsigned i = 0; i < 2; i++) {
        /* in what was written, then in what never was */
        flip(0, i == 0 ? 5003 : 8000, 1);
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 6000 + i, "x", 1), 1);
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 5000, out, 9),
                        -ERR_CORRUPT);
        flip(0, i == 0 ? 5003 : 8000, 1);
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 5000, out, 9), 9);
    }
    /* where something was written the block is read */
    flip(0, 8000, 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 5999, "yy", 2), -ERR_CORRUPT);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_every_flip_of_sums_is_found(void)
{
    enum { BLOCKS = 8 };
    struct obj_store *store = fixture_open();
    static char bytes[BLOCKS * SUMS_BLOCK], out[BLOCKS * SUMS_BLOCK];

    memset(bytes, 's', sizeof(bytes));
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, sizeof(bytes)),
                    sizeof(bytes));
    clean(store);
    end_orderly(store);
    for (unsigned bit = 0; bit < BLOCKS * 32; bit++) {
        store = fixture_open();
        flip(1, SUMS_NEAR + bit / 8, bit % 8);
        CU_ASSERT_EQUAL(
            do_io(store, OBJ_READ, INO, bit / 32 * SUMS_BLOCK, out, 10),
            -ERR_CORRUPT);
        CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 0);
        flip(1, SUMS_NEAR + bit / 8, bit % 8);
        end_orderly(store);
    }
    store = fixture_open();
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, sizeof(out)),
                    sizeof(out));
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* A header that is damaged makes all of the object stale, never wrong. */
static void test_every_flip_of_a_header_is_found(void)
{
    struct obj_store *store = fixture_open();
    char out[5000];

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "header", 6), 6);
    clean(store);
    end_orderly(store);
    for (unsigned at = 0; at < SUMS_HEADER_SIZE; at += 7) {
        store = fixture_open();
        flip(1, at, at % 8);
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 5000), 6);
        CU_ASSERT_EQUAL(memcmp(out, "header", 6), 0);
        CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 6);
        clean(store); /* a valid header again */
        end_orderly(store);
    }
    store = fixture_open();
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 5000), 6);
    CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* A header that is whole, but says a format that we do not know. */
static void test_sums_of_the_future_are_left_alone(void)
{
    struct obj_store *store = fixture_open();
    uint32_t head[SUMS_HEADER_SIZE / 4];
    char out[8];

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "future", 6), 6);
    clean(store);
    end_orderly(store);
    store = fixture_open();
    CU_ASSERT_EQUAL(raw(OBJ_READ, 1, 0, head, sizeof(head)), sizeof(head));
    head[1] = 4;
    head[2] = 0;
    head[2] = crc32c(0, head, sizeof(head));
    CU_ASSERT_EQUAL(raw(OBJ_WRITE, 1, 0, head, sizeof(head)), sizeof(head));
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 8), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, out, 8), -EIO);
    CU_ASSERT_EQUAL(stats_of(store).headers_damaged, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* Release 1 kept all sums from SUMS_FIRST on. They are read, and changed there. */
static void test_sums_of_release_1_stay_where_they_are(void)
{
    struct obj_store *store = fixture_open();
    uint32_t head[SUMS_HEADER_SIZE / 4];
    char unit[SUMS_UNIT_SIZE], gone[SUMS_UNIT_SIZE] = {0}, out[16];

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "release", 7), 7);
    clean(store);
    end_orderly(store);
    store = fixture_open();
    CU_ASSERT_EQUAL(raw(OBJ_READ, 1, 0, head, sizeof(head)), sizeof(head));
    head[1] = 1;
    head[2] = 0;
    head[2] = crc32c(0, head, sizeof(head));
    raw(OBJ_WRITE, 1, 0, head, sizeof(head));
    CU_ASSERT_EQUAL(raw(OBJ_READ, 1, SUMS_NEAR, unit, sizeof(unit)),
                    sizeof(unit));
    raw(OBJ_WRITE, 1, SUMS_FIRST, unit, sizeof(unit));
    raw(OBJ_WRITE, 1, SUMS_NEAR, gone, sizeof(gone));
    for (int round = 0; round < 2; round++) {
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 16), 7 + round);
        CU_ASSERT_EQUAL(memcmp(out, "release 1", 7 + (size_t)round), 0);
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 7, " ", 1), 1);
        clean(store);
        end_orderly(store);
        store = fixture_open();
        CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 0);
    }
    CU_ASSERT_EQUAL(raw(OBJ_READ, 1, 0, head, sizeof(head)), sizeof(head));
    CU_ASSERT_EQUAL(head[1], 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_sums_are_given_and_told(void)
{
    struct obj_store *store = fixture_open();
    static char bytes[3 * SUMS_BLOCK];
    uint32_t sums[3] = {1, 2, 3};
    struct obj_io io = {.verb = OBJ_WRITE,
                        .ino = INO,
                        .offset = SUMS_BLOCK,
                        .memory = bytes,
                        .length = sizeof(bytes),
                        .sums = sums,
                        .done = ended};

    memset(bytes, 'g', sizeof(bytes));
    sums[0] = sums[1] = crc32c(0, bytes, SUMS_BLOCK);
    obj_submit(store, &io);
    drain_to(store, 0);
    CU_ASSERT_EQUAL(io.result, sizeof(bytes));
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, bytes, 12000), 12000);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, bytes, 12289),
                    -ERR_CORRUPT); /* the third sum was a lie */
    memset(sums, 0, sizeof(sums));
    io = (struct obj_io){.verb = OBJ_READ,
                         .ino = INO,
                         .offset = 5000,
                         .memory = bytes,
                         .length = 5000,
                         .sums = sums,
                         .done = ended};
    obj_submit(store, &io);
    drain_to(store, 0);
    CU_ASSERT_EQUAL(io.result, 5000);
    memset(bytes, 'g', sizeof(bytes));
    CU_ASSERT_EQUAL(sums[0], crc32c(0, bytes, SUMS_BLOCK));
    CU_ASSERT_EQUAL(sums[1], sums[0]);
    CU_ASSERT_EQUAL(sums[2], 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* Only what was written to is summed again after a crash, and nothing after
 * an orderly end. */
static void test_only_dirty_regions_are_summed_again(void)
{
    enum { REGION = 1 << SUMS_REGION_SHIFT };
    struct obj_store *store = fixture_open();
    char byte;

    for (unsigned i = 0; i < 4; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, i * REGION, "abc", 3), 3);
    CU_ASSERT_EQUAL(stats_of(store).intents, 0); /* no header yet */
    clean(store);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 3 * REGION + 2, "de", 2), 2);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 3 * REGION + 9, "f", 1), 1);
    CU_ASSERT_EQUAL(stats_of(store).intents, 1);
    obj_close(store);

    store = fixture_open();
    for (unsigned i = 0; i < 4; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, i * REGION, &byte, 1), 1);
    CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 10);
    end_orderly(store);
    store = fixture_open();
    for (unsigned i = 0; i < 4; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, i * REGION, &byte, 1), 1);
    CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

#define FAR(nth) ((uint64_t)(nth) << SUMS_REGION_SHIFT)

/* Beyond 64 GiB too, a crash leaves stale only the region that was written, and
 * those that share its bit. Damage in the others is still found. */
static void test_only_dirty_far_regions_are_summed_again(void)
{
    static const unsigned regions[] = {1023, 1024, 1025, 1024 + 832};
    struct obj_store *store = fixture_open();
    char byte;

    for (unsigned i = 0; i < 4; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, FAR(regions[i]), "abc", 3),
                        3);
    clean(store);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, FAR(1024), "d", 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, FAR(1024 + 832), "e", 1), 1);
    obj_close(store);

    store = fixture_open();
    flip(0, FAR(1025), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, FAR(1023), &byte, 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, FAR(1025), &byte, 1),
                    -ERR_CORRUPT);
    CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, FAR(1024), &byte, 1), 1);
    CU_ASSERT_EQUAL(byte, 'd');
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, FAR(1024 + 832), &byte, 1), 1);
    CU_ASSERT_EQUAL(byte, 'e');
    CU_ASSERT(stats_of(store).bytes_resummed <= FAR(1) + 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* Random ranges, against a list of the regions that they touch. */
static void test_far_regions_have_bits(void)
{
    struct rng rng;

    rng_init(&rng, 1);
    for (unsigned round = 0; round < 300; round++) {
        uint64_t from = rng_below(&rng, FAR(4000));
        uint64_t to = from + 1 + rng_below(&rng, FAR(round % 9 ? 3 : 3000));
        struct sums_header header = {.ino = INO}, again;
        bool is_set[1023 + 832] = {false};
        char sector[SUMS_HEADER_SIZE];
        unsigned wrong = 0;

        sums_regions_add(&header.dirty, from, to);
        sums_header_encode(&header, sector);
        CU_ASSERT_EQUAL(sector[159] < 0, to > FAR(1023)); /* all that 0.5 sees */
        CU_ASSERT_EQUAL(sums_header_decode(sector, sizeof(sector), INO, &again),
                        0);
        for (uint64_t n = from / FAR(1); FAR(n) < to; n++)
            is_set[n < 1023 ? n : 1023 + (n - 1023) % 832] = true;
        for (uint64_t n = 0; n < 7000; n++) {
            uint64_t unit = FAR(n) / SUMS_UNIT_DATA + round % 64;
            unsigned region = sums_region(FAR(n));

            wrong += sums_regions_lack(&again.dirty, FAR(n), FAR(n) + 1) ==
                     is_set[n < 1023 ? n : 1023 + (n - 1023) % 832];
            wrong += sums_region_next(region, unit) != unit;
            wrong += sums_region_next(region, unit + 64) !=
                     (n < 1023 ? UINT64_MAX : (n + 832) * 64);
        }
        CU_ASSERT_EQUAL(wrong, 0);
    }
}

/* Release 0.5 has one bit for all far regions, and leaves the tail empty. */
static void test_an_old_header_means_all_far_regions(void)
{
    struct sums_header header = {.ino = INO, .dirty.word[15] = 1ull << 63};
    char sector[SUMS_HEADER_SIZE];

    sums_header_encode(&header, sector);
    CU_ASSERT_EQUAL(sums_header_decode(sector, sizeof(sector), INO, &header), 0);
    CU_ASSERT_FALSE(sums_regions_lack(&header.dirty, FAR(1023), INT64_MAX));
    CU_ASSERT_EQUAL(sums_regions_find(&header.dirty, 0, FAR(1023)), -1);
    CU_ASSERT_FALSE(sums_regions_any(&header.stale));
}

static void test_orderly_end_counts_on_the_same_machine_only(void)
{
    struct obj_store *store = fixture_open();
    char byte;

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    end_orderly(store);
    kit.machine++;
    store = fixture_open();
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, &byte, 1), 1);
    CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_orderly_end_with_a_sync_outlasts_the_machine(void)
{
    struct obj_store *store = fixture_open();
    char byte;

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    obj_flush(store);
    drain_to(store, 0);
    sums_keep_flushed(store);
    obj_close(store);
    kit.machine++;
    store = fixture_open();
    flip(0, 1, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, &byte, 1), -ERR_CORRUPT);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    end_orderly(store);
}

/* An object was cut to nothing before the crash: its region is stale, and
 * empty. Operations that wait for that meanwhile all end. */
static void test_a_stale_region_may_be_empty(void)
{
    struct obj_io ios[6] = {{.verb = OBJ_READ},  {.verb = OBJ_READ},
                            {.verb = OBJ_WRITE}, {.verb = OBJ_READ},
                            {.verb = OBJ_SYNC},  {.verb = OBJ_READ}};
    struct obj_store *store = fixture_open();
    char bytes[6][4] = {"...", "...", "abc", "...", "...", "..."};

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "old", 3), 3);
    clean(store);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "new", 3), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 0, NULL, 0), 0);
    obj_close(store);
    store = fixture_open();
    for (unsigned i = 0; i < 6; i++) {
        ios[i].ino = INO;
        ios[i].memory = bytes[i];
        ios[i].length = 3;
        ios[i].done = ended;
        obj_submit(store, &ios[i]);
    }
    drain_to(store, 0);
    CU_ASSERT(ios[0].result == 0 && ios[1].result == 0);
    CU_ASSERT(ios[2].result == 3 && ios[3].result == 3);
    CU_ASSERT(ios[4].result == 0 && ios[5].result == 3);
    CU_ASSERT_EQUAL(memcmp(bytes[5], "abc", 3), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* After a crash, a cut sums only the region in which it ends. Those behind it
 * read as zeros when the object has grown again. */
static void test_a_cut_sums_nothing_that_it_removes(void)
{
    enum { REGION = 1 << SUMS_REGION_SHIFT };
    struct obj_store *store = fixture_open();
    char out[3];

    for (unsigned i = 0; i < 4; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, i * REGION, "abc", 3), 3);
    clean(store);
    for (unsigned i = 1; i < 4; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, i * REGION, "def", 3), 3);
    obj_close(store);

    store = fixture_open();
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 2, NULL, 0), 0);
    CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 3 * REGION + 2, "g", 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 3), 3);
    CU_ASSERT_EQUAL(memcmp(out, "ab\0", 3), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, REGION, out, 3), 3);
    CU_ASSERT_EQUAL(memcmp(out, "\0\0\0", 3), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 3 * REGION, out, 3), 3);
    CU_ASSERT_EQUAL(memcmp(out, "\0\0g", 3), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* A server that knew no sums has left an object. */
static void test_object_without_sums_gets_them(void)
{
    struct obj_store *store = fixture_open();
    char bytes[9000], out[9000];

    memset(bytes, 'v', sizeof(bytes));
    CU_ASSERT_EQUAL(raw(OBJ_WRITE, 0, 0, bytes, 9000), 9000);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 100, "x", 1), 1);
    bytes[100] = 'x';
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 9000), 9000);
    CU_ASSERT_EQUAL(memcmp(bytes, out, 9000), 0);
    CU_ASSERT_EQUAL(stats_of(store).bytes_resummed, 9000);
    flip(0, 8999, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 9000), -ERR_CORRUPT);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_a_failed_write_leaves_no_wrong_sums(void)
{
    struct obj_store *store = fixture_open();
    char bytes[10000], out[10000];
    int64_t result;

    memset(bytes, 'a', sizeof(bytes));
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, 10000), 10000);
    for (int n = 0; n < 12; n++) {
        obj_mem_disk_fault(obj_fixture.config.disk, n, EIO);
        result = do_io(store, OBJ_WRITE, INO, 4000 + (uint64_t)n, "bcd", 3);
        CU_ASSERT(result == 3 || result == -EIO);
        result = do_io(store, OBJ_READ, INO, 0, out, 10000);
        CU_ASSERT(result == 10000 || result == -EIO);
        obj_mem_disk_fault(obj_fixture.config.disk, -1, 0);
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 10000), 10000);
    }
    CU_ASSERT_EQUAL(stats_of(store).mismatches, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* A write that failed may have left some of its bytes: they are no zeros. */
static void test_a_failed_write_among_zeros_is_remembered(void)
{
    struct obj_store *store = fixture_open();
    char bytes[6000], out[20001];

    memset(bytes, 'a', sizeof(bytes));
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 20000, "z", 1), 1);
    obj_mem_disk_fault(obj_fixture.config.disk, 0, EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 1000, bytes, 6000), -EIO);
    raw(OBJ_WRITE, 0, 1000, bytes, 4000);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 900, "bcd", 3), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 1200, "efg", 3), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 4500, "hij", 3), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 20001), 20001);
    CU_ASSERT_EQUAL(memcmp(out + 900, "bcd", 3), 0);
    CU_ASSERT_EQUAL(memcmp(out + 1199, "aefga", 5), 0);
    CU_ASSERT_EQUAL(memcmp(out + 4499, "ahija", 5), 0);
    CU_ASSERT_EQUAL(stats_of(store).mismatches, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static int64_t sync_of(struct obj_store *store, uint64_t ino)
{
    return do_io(store, OBJ_SYNC, ino, 0, NULL, 0);
}

/* The kernel says it once; nobody may be told afterwards that all is well. */
static void test_a_failed_sync_stays_failed(void)
{
    struct obj_store *store = fixture_open();
    char out[8];

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    obj_mem_disk_fault(obj_fixture.config.disk, 0, EIO);
    CU_ASSERT_EQUAL(sync_of(store, INO), -EIO);
    CU_ASSERT_EQUAL(sync_of(store, INO), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    CU_ASSERT_EQUAL(sync_of(store, INO), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 8), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 1, NULL, 0), 0);
    CU_ASSERT_EQUAL(sync_of(store, INO), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    CU_ASSERT_EQUAL(sync_of(store, INO), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* The first to sync was the store itself, in the background. */
static void test_a_failed_cleaning_is_told_to_who_syncs(void)
{
    struct obj_store *store = fixture_open();

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    obj_mem_disk_fault(obj_fixture.config.disk, 0, EIO);
    clean(store);
    CU_ASSERT_EQUAL(sync_of(store, INO), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(sync_of(store, INO), 0);
    obj_close(store);
}

/* A fault at the first step then meets the sums, and not the bytes. */
static void test_what_a_caller_synced_is_not_synced_again(void)
{
    struct obj_store *store = fixture_open();

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    CU_ASSERT_EQUAL(sync_of(store, INO), 0);
    obj_mem_disk_fault(obj_fixture.config.disk, 0, EIO);
    clean(store);
    CU_ASSERT_EQUAL(sync_of(store, INO), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    obj_mem_disk_fault(obj_fixture.config.disk, 0, EIO);
    clean(store);
    CU_ASSERT_EQUAL(sync_of(store, INO), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* A write behind a sync does not wait for it, and may begin before it and end
 * after it. Its bytes are still to be synced then: the fault meets that. */
static void test_a_write_that_passes_a_sync_is_synced(void)
{
    static char bytes[2 * SUMS_BLOCK];
    struct obj_io ios[3] = {
        {.verb = OBJ_WRITE, .length = SUMS_BLOCK},
        {.verb = OBJ_SYNC},
        {.verb = OBJ_WRITE, .offset = SUMS_BLOCK + 7, .length = 3}};
    struct obj_store *store = fixture_open();

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, sizeof(bytes)),
                    sizeof(bytes));
    for (unsigned i = 0; i < 3; i++) {
        ios[i].ino = INO;
        ios[i].memory = bytes + ios[i].offset;
        ios[i].done = ended;
        obj_submit(store, &ios[i]);
    }
    drain_to(store, 0);
    CU_ASSERT(ios[0].result == SUMS_BLOCK && ios[1].result == 0);
    CU_ASSERT_EQUAL(ios[2].result, 3);
    obj_mem_disk_fault(obj_fixture.config.disk, 0, EIO);
    clean(store);
    CU_ASSERT_EQUAL(sync_of(store, INO), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static uint64_t pass(const struct clock *clock)
{
    (void)clock;
    return kit.now.now_ns += NS_PER_MS;
}

/* Who asks while one object is cleaned puts the next one off for a while. */
static void test_the_cleaner_rests_where_callers_are_served(void)
{
    struct obj_io io = {.verb = OBJ_STAT, .ino = INO, .done = ended};
    struct obj_store *store = fixture_open();
    struct clock still = kit.now.clock;

    for (unsigned i = 0; i < 4; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO + i, 0, "abc", 3), 3);
    clock_virtual_set(&kit.now, kit.now.now_ns + 3 * NS_PER_SEC);
    obj_submit(store, &io);
    kit.now.clock.now_ns = pass;
    drain_to(store, 0);
    kit.now.clock = still;
    CU_ASSERT_EQUAL(stats_of(store).objects_dirty, 3);
    for (unsigned i = 0; i < 10; i++)
        obj_poll(store);
    CU_ASSERT_EQUAL(stats_of(store).objects_dirty, 3);
    clock_virtual_set(&kit.now, kit.now.now_ns + NS_PER_SEC);
    for (unsigned i = 0; i < 10; i++)
        obj_poll(store);
    CU_ASSERT_EQUAL(stats_of(store).objects_dirty, 0);
    for (unsigned i = 0; i < 4; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO + i, 0, NULL, 0), 0);
    obj_close(store);
}

/* More lost objects than there are places to remember them. */
static void test_lost_objects_leave_places_to_others(void)
{
    enum { N = 40, LOST = 2 }; /* a fourth of the nine objects */
    struct obj_store *store = fixture_open();

    for (unsigned i = 0; i < N; i++) {
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO + i, 0, "abc", 3), 3);
        if (i >= LOST)
            continue;
        obj_mem_disk_fault(obj_fixture.config.disk, 0, EIO);
        CU_ASSERT_EQUAL(sync_of(store, INO + i), -EIO);
    }
    for (unsigned i = 0; i < N; i++)
        CU_ASSERT_EQUAL(sync_of(store, INO + i), i < LOST ? -EIO : 0);
    obj_mem_disk_fault(obj_fixture.config.disk, 0, EIO);
    CU_ASSERT_EQUAL(sync_of(store, INO + LOST), -EIO); /* one too many */
    for (unsigned i = 0; i < N; i++)
        CU_ASSERT_EQUAL(sync_of(store, INO + i), -EIO);
    for (unsigned i = 0; i < N; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO + i, 0, NULL, 0), 0);
    obj_close(store);
}

static const struct unit_test tests[] = {
    OBJ_CONTRACT,
    UNIT_TEST(test_sum_of_zeros_is_kept_as_zero),
    UNIT_TEST(test_every_flip_of_data_is_found),
    UNIT_TEST(test_margins_take_the_rest_of_blocks_and_no_more),
    UNIT_TEST(test_a_write_launders_no_flip),
    UNIT_TEST(test_a_write_behind_the_end_launders_no_flip),
    UNIT_TEST(test_writes_among_zeros_read_nothing),
    UNIT_TEST(test_a_write_among_zeros_launders_no_flip),
    UNIT_TEST(test_every_flip_of_sums_is_found),
    UNIT_TEST(test_every_flip_of_a_header_is_found),
    UNIT_TEST(test_sums_of_the_future_are_left_alone),
    UNIT_TEST(test_sums_of_release_1_stay_where_they_are),
    UNIT_TEST(test_sums_are_given_and_told),
    UNIT_TEST(test_only_dirty_regions_are_summed_again),
    UNIT_TEST(test_far_regions_have_bits),
    UNIT_TEST(test_an_old_header_means_all_far_regions),
    UNIT_TEST(test_orderly_end_counts_on_the_same_machine_only),
    UNIT_TEST(test_orderly_end_with_a_sync_outlasts_the_machine),
    UNIT_TEST(test_a_cut_sums_nothing_that_it_removes),
    UNIT_TEST(test_object_without_sums_gets_them),
    UNIT_TEST(test_a_stale_region_may_be_empty),
    UNIT_TEST(test_a_failed_write_leaves_no_wrong_sums),
    UNIT_TEST(test_a_failed_write_among_zeros_is_remembered),
    UNIT_TEST(test_a_failed_sync_stays_failed),
    UNIT_TEST(test_a_failed_cleaning_is_told_to_who_syncs),
    UNIT_TEST(test_what_a_caller_synced_is_not_synced_again),
    UNIT_TEST(test_a_write_that_passes_a_sync_is_synced),
    UNIT_TEST(test_the_cleaner_rests_where_callers_are_served),
    UNIT_TEST(test_lost_objects_leave_places_to_others),
    UNIT_TEST(test_from_here_on_the_store_is_real),
    OBJ_CONTRACT,
    UNIT_TEST(test_only_dirty_regions_are_summed_again),
    UNIT_TEST(test_only_dirty_far_regions_are_summed_again),
    UNIT_TEST(test_from_here_on_io_is_direct),
    OBJ_CONTRACT,
    UNIT_TEST(test_direct_and_cached_io_agree),
    UNIT_TEST(test_from_here_on_the_store_is_simulated),
};

int main(void)
{
    int rc;

    if (kit_init() != 0)
        return EXIT_FAILURE;
    rc = UNIT_MAIN("sums", tests);
    kit_fini();
    return rc;
}
