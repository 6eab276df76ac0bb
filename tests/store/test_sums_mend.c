/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Blocks that another place mends: damaged here, there, in both or in their
 * sums. The other places are snapshots of the object's two parts.
 */
#include "store/obj_line.h"
#include "store/sums/format.h"
#include "store/sums/over.h"

#include "base/err.h"
#include "tests/store/sums_kit.h"

#include <string.h>

#define PLACES 2u
#define SIZE (5 * SUMS_BLOCK + 1000)

/*
 * A device below with a block of INO that cannot be read until it is written.
 */

struct sick_store {
    struct obj_over over; /* first */
    struct obj_line ended;
};

static uint64_t sick_block = UINT64_MAX;
static bool is_read_only;

static int sickness(const struct obj_io *io)
{
    bool is_there = io->ino == INO && io->part == 0 &&
                    io->offset < sick_block + SUMS_BLOCK &&
                    sick_block < io->offset + io->length;

    if (io->verb == OBJ_WRITE && is_there && is_read_only)
        return -EIO;
    if (io->verb == OBJ_WRITE && is_there)
        sick_block = UINT64_MAX;
    return io->verb == OBJ_READ && is_there ? -EIO : 0;
}

static void sick_submit(struct obj_store *base, struct obj_io *io)
{
    struct sick_store *store = (struct sick_store *)base;

    io->result = sick_block == UINT64_MAX ? 0 : sickness(io);
    if (io->result != 0)
        obj_line_add(&store->ended, io);
    else
        obj_submit(store->over.below, io);
}

static int sick_poll(struct obj_store *base)
{
    struct sick_store *store = (struct sick_store *)base;

    return obj_poll(store->over.below) + obj_line_call(&store->ended);
}

static unsigned sick_pending(const struct obj_store *base)
{
    const struct sick_store *store = (const struct sick_store *)base;

    return obj_pending(store->over.below) + store->ended.n;
}

static void sick_close(struct obj_store *base)
{
    obj_close(((struct sick_store *)base)->over.below);
    free(base);
}

static const struct obj_driver obj_sick = {
    .name = "sick",
    .open = obj_over_open,
    .close = sick_close,
    .submit = sick_submit,
    .poll = sick_poll,
    .pending = sick_pending,
    .wait_fd = obj_over_wait_fd,
    .space = obj_over_space,
    .list = obj_over_list,
    .fresh = obj_over_fresh,
};

static int open_sick(const struct obj_config *config,
                     struct obj_store **store_out)
{
    struct sick_store *store = calloc(1, sizeof(*store));
    int rc = store == NULL ? -ENOMEM
                           : obj_open(&obj_mem, config, &store->over.below);

    if (rc != 0) {
        free(store);
        return rc;
    }
    store->over.store.driver = &obj_sick;
    obj_line_init(&store->ended);
    *store_out = &store->over.store;
    return 0;
}

static const struct obj_driver sick_mem = {.open = open_sick};

static struct place {
    char part[2][SIZE + SUMS_BLOCK];
    size_t len[2];
    int rc; /* its device fails with it */
    bool is_old;
} places[PLACES];
static unsigned asked;

static void sum_there(const struct place *place, struct obj_io *io)
{
    for (size_t at = 0; at < io->length; at += SUMS_BLOCK) {
        uint64_t from = io->offset + at, end = place->len[io->part];
        size_t left = from < end ? (size_t)(end - from) : 0;

        io->sums[at / SUMS_BLOCK] =
            sums_of_block(place->part[io->part] + (left > 0 ? from : 0),
                          left < SUMS_BLOCK ? left : SUMS_BLOCK) ^
            SUMS_ZERO_CRC;
    }
    io->result = (int64_t)io->length;
}

static void read_there(void *ctx, unsigned nth, struct obj_io *io)
{
    const struct place *place = &places[nth];
    size_t end;

    (void)ctx;
    asked++;
    if (nth == PLACES) {
        io->result = -ENOENT;
    } else if (place->rc != 0) {
        io->result = place->rc;
    } else if (io->memory == NULL) {
        sum_there(place, io);
    } else {
        end = place->len[io->part];
        io->result = io->offset >= end ? 0 : (int64_t)(end - io->offset);
        if (io->result > (int64_t)io->length)
            io->result = (int64_t)io->length;
        memcpy(io->memory, place->part[io->part] + io->offset,
               (size_t)io->result);
    }
    io->done(io);
}

static bool is_current(void *ctx, unsigned nth, uint64_t ino)
{
    (void)ctx;
    return ino == INO && nth < PLACES && !places[nth].is_old;
}

static void await(void *ctx, struct obj_io *io)
{
    (void)ctx;
    io->result = 0;
    io->done(io);
}

static char bytes[SIZE], out[SIZE];

static void copy_to(struct place *place)
{
    *place = (struct place){0};
    for (uint8_t part = 0; part < 2; part++)
        place->len[part] = (size_t)raw(OBJ_READ, part, 0, place->part[part],
                                       sizeof(place->part[part]));
}

/* Everywhere the same, with sums on the device. */
static struct obj_store *start(void)
{
    struct obj_store *store;
    struct rng rng;

    kit.others = (struct sums_others){
        .read = read_there, .is_current = is_current, .await = await};
    store = fixture_open();
    rng_init(&rng, unit_seed());
    random_bytes(&rng, bytes, SIZE);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, SIZE), SIZE);
    end_orderly(store);
    store = fixture_open();
    for (unsigned i = 0; i < PLACES; i++)
        copy_to(&places[i]);
    asked = 0;
    return store;
}

static void end(struct obj_store *store)
{
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
    kit.others = (struct sums_others){0};
}

static void reads_well(struct obj_store *store, uint64_t at, size_t n)
{
    memset(out, 0, sizeof(out));
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, at, out, n), (int64_t)n);
    CU_ASSERT_EQUAL(memcmp(out, bytes + at, n), 0);
}

/* Is what lies here what was written? */
static bool is_whole(void)
{
    static char here[SIZE];

    return raw(OBJ_READ, 0, 0, here, SIZE) == SIZE &&
           memcmp(here, bytes, SIZE) == 0;
}

static int64_t repair(struct obj_store *store, uint64_t at, size_t n)
{
    struct obj_io io = {.verb = OBJ_WRITE,
                        .is_repair = true,
                        .ino = INO,
                        .offset = at,
                        .length = n,
                        .done = ended};

    obj_submit(store, &io);
    while (io.ino != 0)
        obj_poll(store);
    return io.result;
}

static void test_reads_of_any_extent_are_mended(void)
{
    struct obj_store *store = start();
    struct rng rng;
    uint64_t at;

    rng_init(&rng, unit_seed());
    places[0].part[0][0] ^= 1; /* the second one is asked for the first block */
    for (unsigned i = 0; i < 500; i++) {
        uint64_t hit = rng_below(&rng, SIZE);

        flip(0, hit, (unsigned)rng_below(&rng, 8));
        at = rng_below(&rng, hit + 1);
        reads_well(store, at, hit - at + 1 + rng_below(&rng, SIZE - hit));
        CU_ASSERT(is_whole());
    }
    CU_ASSERT_EQUAL(stats_of(store).mended, 500);
    CU_ASSERT_EQUAL(stats_of(store).mismatches, 0);
    end(store);
}

static void test_all_blocks_of_an_extent_are_mended(void)
{
    struct obj_store *store = start();

    for (uint64_t at = 0; at < SIZE; at += SUMS_BLOCK)
        flip(0, at + 9, 1);
    reads_well(store, 100, SIZE - 200);
    CU_ASSERT(is_whole());
    CU_ASSERT_EQUAL(stats_of(store).mended, 6);
    end(store);
}

static void test_a_write_keeps_mended_bytes(void)
{
    struct obj_store *store = start();

    flip(0, 50, 2);
    flip(0, 3 * SUMS_BLOCK - 7, 2);
    memset(bytes + 100, 'w', 2 * SUMS_BLOCK);
    CU_ASSERT_EQUAL(
        do_io(store, OBJ_WRITE, INO, 100, bytes + 100, 2 * SUMS_BLOCK),
        2 * SUMS_BLOCK);
    reads_well(store, 0, SIZE);
    CU_ASSERT_EQUAL(stats_of(store).mended, 2);
    end(store);
}

static void test_a_cut_keeps_mended_bytes(void)
{
    struct obj_store *store = start();

    flip(0, SUMS_BLOCK + 5, 2);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, SUMS_BLOCK + 100, NULL, 0),
                    0);
    reads_well(store, 0, SUMS_BLOCK + 100);
    end(store);
}

static void test_a_block_that_cannot_be_read_comes_from_elsewhere(void)
{
    struct obj_store *store = start();

    sick_block = 2 * SUMS_BLOCK;
    reads_well(store, 10, SIZE - 10);
    CU_ASSERT_EQUAL(sick_block, UINT64_MAX); /* it was written anew */
    CU_ASSERT_EQUAL(stats_of(store).mended, 1);
    sick_block = 3 * SUMS_BLOCK;
    memset(bytes + sick_block + 7, 'w', 100);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, sick_block + 7,
                          bytes + sick_block + 7, 100),
                    100);
    reads_well(store, 0, SIZE);
    end(store);
}

static int64_t read_unchecked(struct obj_store *store, uint64_t at, size_t n)
{
    struct obj_io io = {.verb = OBJ_READ,
                        .is_unchecked = true,
                        .ino = INO,
                        .offset = at,
                        .length = n,
                        .memory = out,
                        .done = ended};

    obj_submit(store, &io);
    while (io.ino != 0)
        obj_poll(store);
    return io.result;
}

static void test_an_unchecked_read_mends_only_what_the_device_refuses(void)
{
    struct obj_store *store = start();

    flip(0, 10, 0);
    CU_ASSERT_EQUAL(read_unchecked(store, 10, SIZE), SIZE - 10);
    CU_ASSERT_EQUAL(out[0], (char)(bytes[10] ^ 1));
    CU_ASSERT(asked == 0 && stats_of(store).unit_reads == 0);
    sick_block = 2 * SUMS_BLOCK;
    CU_ASSERT_EQUAL(read_unchecked(store, SUMS_BLOCK + 5, 9000), 9000);
    CU_ASSERT_EQUAL(memcmp(out, bytes + SUMS_BLOCK + 5, 9000), 0);
    CU_ASSERT_EQUAL(stats_of(store).mended, 1);
    end(store);
}

static void test_what_cannot_be_written_anew_is_read_all_the_same(void)
{
    struct obj_store *store = start();

    sick_block = SUMS_BLOCK;
    is_read_only = true;
    reads_well(store, 0, SIZE);
    reads_well(store, SUMS_BLOCK + 1, 5);
    CU_ASSERT_EQUAL(stats_of(store).mended, 0);
    CU_ASSERT_EQUAL(stats_of(store).mismatches, 2);
    CU_ASSERT_EQUAL(repair(store, 0, SIZE), -EIO);
    is_read_only = false;
    CU_ASSERT_EQUAL(repair(store, 0, SIZE), SIZE);
    reads_well(store, 0, SIZE);
    end(store);
}

static void test_damage_in_all_places_is_told(void)
{
    struct obj_store *store = start();

    flip(0, 5000, 2);
    places[0].rc = -ETIMEDOUT;
    places[1].part[0][5001] ^= 1;
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, SIZE), -ERR_CORRUPT);
    CU_ASSERT_EQUAL(stats_of(store).mismatches, 1);
    places[0].rc = 0;
    reads_well(store, 0, SIZE);
    end(store);
}

/* Every bit of a sum, and a sum that is nothing but noise. */
static void test_a_damaged_sum_is_made_anew(void)
{
    struct obj_store *store = start();
    uint32_t noise = 0x12345678, kept;

    for (unsigned bit = 0; bit <= 32; bit++) {
        uint64_t at = SUMS_NEAR + 4 * (bit % 6);

        end_orderly(store);
        store = fixture_open();
        CU_ASSERT_EQUAL(raw(OBJ_READ, 1, at, &kept, 4), 4);
        if (bit < 32)
            flip(1, at + bit / 8, bit % 8);
        else
            raw(OBJ_WRITE, 1, at, &noise, 4);
        reads_well(store, 0, SIZE);
        CU_ASSERT_EQUAL(stats_of(store).mended, 1);
        drain_to(store, 0);
        CU_ASSERT_EQUAL(raw(OBJ_READ, 1, at, &noise, 4), 4);
        CU_ASSERT_EQUAL(noise, kept);
    }
    end(store);
}

/* Two places without a write that this one has seen are no witnesses. */
static void test_old_bytes_do_not_outvote_a_sum(void)
{
    struct obj_store *store = start();
    static char old[SUMS_BLOCK];

    memcpy(old, bytes, SUMS_BLOCK);
    memset(bytes, 'n', SUMS_BLOCK);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, SUMS_BLOCK),
                    SUMS_BLOCK);
    raw(OBJ_WRITE, 0, 0, old, SUMS_BLOCK); /* the device has lost the write */
    places[0].is_old = places[1].is_old = true;
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, 1), -ERR_CORRUPT);
    end(store);
}

static void test_a_repair_looks_at_all_places(void)
{
    struct obj_store *store = start();

    CU_ASSERT_EQUAL(repair(store, 0, SIZE), SIZE);
    CU_ASSERT_EQUAL(stats_of(store).mended, 0);
    places[1].part[0][SUMS_BLOCK] ^= 1;
    CU_ASSERT_EQUAL(repair(store, 0, SIZE), SIZE);
    CU_ASSERT_EQUAL(stats_of(store).mended, 1);
    places[1].is_old = true; /* it gets what it lacks without this */
    CU_ASSERT_EQUAL(repair(store, 0, SIZE), SIZE);
    CU_ASSERT_EQUAL(stats_of(store).mended, 1);
    flip(0, 2 * SUMS_BLOCK, 1);
    CU_ASSERT_EQUAL(repair(store, 2 * SUMS_BLOCK, 1), 1);
    CU_ASSERT_EQUAL(stats_of(store).mended, 2);
    CU_ASSERT(is_whole());
    reads_well(store, 0, SIZE);
    end(store);
}

/* Were it made anew from the bytes, it would say that they are right. */
static void test_a_damaged_header_is_taken_from_elsewhere(void)
{
    struct obj_store *store = start();

    flip(1, 70, 3);
    flip(0, 3 * SUMS_BLOCK, 3);
    reads_well(store, 0, SIZE);
    CU_ASSERT(is_whole());
    CU_ASSERT_EQUAL(stats_of(store).headers_damaged, 0);
    CU_ASSERT_EQUAL(stats_of(store).mended, 2);
    end(store);
}

/* The header is the second transfer after the start, sums are the fourth. */
static void test_sums_that_cannot_be_read_come_from_elsewhere(void)
{
    struct obj_store *store = start();

    for (int n = 1; n <= 3; n += 2) {
        end_orderly(store);
        store = fixture_open();
        obj_mem_disk_fault(kit.disk, n, EIO);
        reads_well(store, 0, SIZE);
        CU_ASSERT_EQUAL(stats_of(store).mended, 1);
    }
    places[0].rc = places[1].rc = -ETIMEDOUT;
    end_orderly(store);
    store = fixture_open();
    obj_mem_disk_fault(kit.disk, 3, EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, out, SIZE), -EIO);
    reads_well(store, 0, SIZE);
    end(store);
}

/* One block was written, another damaged, a third written here alone by what
 * the crash has ended. */
static void test_summing_again_takes_no_damage_for_writes(void)
{
    struct obj_store *store = start();
    static char unfinished[SUMS_BLOCK];

    memset(bytes + SUMS_BLOCK, 'n', SUMS_BLOCK);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, SUMS_BLOCK, bytes + SUMS_BLOCK,
                          SUMS_BLOCK),
                    SUMS_BLOCK);
    copy_to(&places[1]);
    places[0].is_old = true;
    flip(0, 2 * SUMS_BLOCK + 77, 5);
    flip(0, SIZE - 1, 5);
    raw(OBJ_WRITE, 0, 3 * SUMS_BLOCK, unfinished, SUMS_BLOCK);
    obj_close(store);
    store = fixture_open();
    reads_well(store, 0, SIZE);
    CU_ASSERT(is_whole());
    CU_ASSERT(stats_of(store).bytes_resummed > 0);
    CU_ASSERT_EQUAL(stats_of(store).mended, 3);
    end(store);
}

static void test_what_was_never_summed_counts_as_written(void)
{
    struct obj_store *store = start();

    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, SIZE), SIZE);
    copy_to(&places[0]);
    copy_to(&places[1]);
    obj_close(store);
    store = fixture_open();
    reads_well(store, 0, SIZE);
    memset(bytes + 500, 'p', 100);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 500, bytes + 500, 100), 100);
    reads_well(store, 0, SIZE);
    CU_ASSERT_EQUAL(stats_of(store).mended, 0);
    end(store);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_reads_of_any_extent_are_mended),
        UNIT_TEST(test_all_blocks_of_an_extent_are_mended),
        UNIT_TEST(test_a_write_keeps_mended_bytes),
        UNIT_TEST(test_a_cut_keeps_mended_bytes),
        UNIT_TEST(test_a_block_that_cannot_be_read_comes_from_elsewhere),
        UNIT_TEST(test_an_unchecked_read_mends_only_what_the_device_refuses),
        UNIT_TEST(test_what_cannot_be_written_anew_is_read_all_the_same),
        UNIT_TEST(test_damage_in_all_places_is_told),
        UNIT_TEST(test_a_damaged_sum_is_made_anew),
        UNIT_TEST(test_old_bytes_do_not_outvote_a_sum),
        UNIT_TEST(test_a_repair_looks_at_all_places),
        UNIT_TEST(test_a_damaged_header_is_taken_from_elsewhere),
        UNIT_TEST(test_sums_that_cannot_be_read_come_from_elsewhere),
        UNIT_TEST(test_summing_again_takes_no_damage_for_writes),
        UNIT_TEST(test_what_was_never_summed_counts_as_written),
    };
    int rc;

    if (kit_init() != 0)
        return EXIT_FAILURE;
    kit_below = &sick_mem;
    rc = UNIT_MAIN("sums_mend", tests);
    kit_fini();
    return rc;
}
