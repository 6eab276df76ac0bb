/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Second parts in packs: they behave as files do, also when power is lost.
 */
#include "store/packs/packs.h"

#include "store/packs/slot.h"
#include "tests/store/sums_kit.h"

#include <string.h>

#define FIRST 0x0001000000000400ull /* of a pack */
#define PART_MAX (SUMS_FIRST + SUMS_UNIT_SIZE)
#define OBJECTS 3u
#define STEPS 12u

static struct obj_store *store;

static void open_packs(void)
{
    CU_ASSERT_EQUAL_FATAL(packs_open(&obj_mem, &obj_fixture.config, &store), 0);
}

static struct obj_io run(struct obj_store *on, struct obj_io io)
{
    io.done = ended;
    obj_submit(on, &io);
    while (io.ino != 0)
        obj_poll(on);
    return io;
}

static int64_t on_part(enum obj_verb verb, uint64_t ino, uint64_t offset,
                       void *memory, size_t length)
{
    struct obj_io io = {.verb = verb,
                        .part = 1,
                        .may_pack = true,
                        .ino = ino,
                        .offset = offset,
                        .memory = memory,
                        .length = length};

    return run(store, io).result;
}

/* Is there a file of this part on the disk? No store may be open. */
static bool has_file(uint64_t ino, uint8_t part)
{
    struct obj_io io = {.verb = OBJ_STAT, .part = part, .ino = ino};
    struct obj_store *engine;

    CU_ASSERT_EQUAL_FATAL(obj_open(&obj_mem, &obj_fixture.config, &engine), 0);
    io = run(engine, io);
    obj_close(engine);
    return io.size_out > 0;
}

/* A second part, as a file would be. */
struct model {
    size_t size;
    char bytes[PART_MAX];
};

static void read_all(uint64_t ino, struct model *got)
{
    struct obj_io stat = {.verb = OBJ_STAT, .part = 1, .ino = ino};

    *got = (struct model){.size = run(store, stat).size_out};
    CU_ASSERT_EQUAL(on_part(OBJ_READ, ino, 0, got->bytes, PART_MAX),
                    (int64_t)got->size);
}

/* Most changes fit a slot. */
static void change(uint64_t ino, struct model *model, struct rng *rng)
{
    static const size_t places[] = {0, 288, SUMS_NEAR, SUMS_NEAR + 400};
    size_t at = places[rng_below(rng, 4)], n = 1 + rng_below(rng, 16);

    if (rng_chance(rng, 8))
        at = rng_below(rng, PART_MAX - n);
    if (rng_chance(rng, 15)) {
        CU_ASSERT_EQUAL(on_part(OBJ_TRUNCATE, ino, at, NULL, 0), 0);
        memset(model->bytes + at, 0, PART_MAX - at);
        model->size = at;
        return;
    }
    random_bytes(rng, model->bytes + at, n);
    CU_ASSERT_EQUAL(on_part(OBJ_WRITE, ino, at, model->bytes + at, n),
                    (int64_t)n);
    model->size = model->size > at + n ? model->size : at + n;
}

static void run_round(uint64_t first, struct rng *rng)
{
    static struct model models[OBJECTS], got;
    bool is_synced[OBJECTS] = {false};

    memset(models, 0, sizeof(models));
    open_packs();
    for (unsigned step = 0; step < STEPS; step++) {
        unsigned i = (unsigned)rng_below(rng, OBJECTS);

        if (rng_chance(rng, 10)) {
            CU_ASSERT_EQUAL(on_part(OBJ_DESTROY, first + i, 0, NULL, 0), 0);
            CU_ASSERT_EQUAL(on_part(OBJ_SYNC, first + i, 0, NULL, 0), 0);
            models[i] = (struct model){0};
        } else {
            change(first + i, &models[i], rng);
        }
        is_synced[i] = rng_chance(rng, 50);
        if (is_synced[i])
            CU_ASSERT_EQUAL(on_part(OBJ_SYNC, first + i, 0, NULL, 0), 0);
        read_all(first + i, &got);
        CU_ASSERT_EQUAL(memcmp(&got, &models[i], sizeof(got)), 0);
    }
    obj_close(store);
    obj_mem_disk_power_loss(kit.disk, rng_next(rng));
    open_packs();
    for (unsigned i = 0; i < OBJECTS; i++) {
        read_all(first + i, &got);
        CU_ASSERT(!is_synced[i] || memcmp(&got, &models[i], sizeof(got)) == 0);
        CU_ASSERT_EQUAL(on_part(OBJ_DESTROY, first + i, 0, NULL, 0), 0);
        CU_ASSERT_EQUAL(on_part(OBJ_SYNC, first + i, 0, NULL, 0), 0);
    }
    obj_close(store);
}

static void test_parts_match_a_model(void)
{
    struct rng rng;

    rng_init(&rng, unit_seed());
    for (unsigned round = 0; round < 300; round++)
        run_round(FIRST + 1000 * PACK_SLOTS + round * OBJECTS, &rng);
}

/* The device fails at each step of the move, and then loses power. */
static void test_a_part_that_moves_out_is_never_lost(void)
{
    char got[4];
    int64_t result = -1;

    for (int n = 0; result < 0; n++) {
        for (uint64_t seed = 0; seed < 8; seed++) {
            uint64_t ino = FIRST + (2000 + 8 * (uint64_t)n + seed) * PACK_SLOTS;

            open_packs();
            CU_ASSERT_EQUAL(on_part(OBJ_WRITE, ino, 288, "seal", 4), 4);
            CU_ASSERT_EQUAL(on_part(OBJ_SYNC, ino, 0, NULL, 0), 0);
            obj_mem_disk_fault(kit.disk, n, EIO);
            result = on_part(OBJ_WRITE, ino, SUMS_FIRST, "more", 4);
            obj_mem_disk_fault(kit.disk, -1, 0);
            obj_close(store);
            obj_mem_disk_power_loss(kit.disk, seed);
            open_packs();
            CU_ASSERT_EQUAL(on_part(OBJ_READ, ino, 288, got, 4), 4);
            CU_ASSERT_EQUAL(memcmp(got, "seal", 4), 0);
            obj_close(store);
            CU_ASSERT(result < 0 || has_file(ino, 1));
        }
    }
}

static void test_the_last_slot_takes_its_pack_along(void)
{
    open_packs();
    for (unsigned i = 0; i < PACK_SLOTS; i++)
        CU_ASSERT_EQUAL(on_part(OBJ_WRITE, FIRST + i, 0, "head", 4), 4);
    obj_close(store);
    for (unsigned i = 0; i < PACK_SLOTS; i++) {
        CU_ASSERT(has_file(FIRST, PACK_PART) && !has_file(FIRST + i, 1));
        open_packs();
        CU_ASSERT_EQUAL(on_part(OBJ_DESTROY, FIRST + i, 0, NULL, 0), 0);
        obj_close(store);
    }
    CU_ASSERT(!has_file(FIRST, PACK_PART));
}

static void test_damage_in_a_free_slot_hides_no_file(void)
{
    uint64_t ino = FIRST + 3 * PACK_SLOTS;
    char got[4];

    open_packs();
    CU_ASSERT_EQUAL(on_part(OBJ_WRITE, ino, SUMS_FIRST, "sums", 4), 4);
    CU_ASSERT_EQUAL(on_part(OBJ_WRITE, ino + 1, 0, "head", 4), 4);
    obj_close(store);
    CU_ASSERT(obj_mem_disk_flip_at(kit.disk, ino, PACK_PART, 100, 0));
    CU_ASSERT(obj_mem_disk_flip_at(kit.disk, ino, PACK_PART, SLOT_SIZE, 0));
    open_packs();
    CU_ASSERT_EQUAL(on_part(OBJ_READ, ino, SUMS_FIRST, got, 4), 4);
    CU_ASSERT_EQUAL(on_part(OBJ_READ, ino + 1, 0, got, 4), 4);
    CU_ASSERT_EQUAL(memcmp(got, "head", 4), 0);
    obj_close(store);
}

/* How many operations of the device does a SYNC take? */
static int cost_of_sync(uint64_t ino, bool is_barrier)
{
    struct obj_io io = {.verb = OBJ_SYNC,
                        .part = 1,
                        .ino = ino,
                        .is_barrier = is_barrier,
                        .done = ended};
    int n = -1; /* its own end */

    obj_submit(store, &io);
    while (io.ino != 0)
        n += obj_poll(store);
    CU_ASSERT_EQUAL(io.result, 0);
    return n;
}

/* Each reads its slot first. */
static void test_syncs_are_shared_until_one_fails(void)
{
    uint64_t ino = FIRST + PACK_SLOTS;

    open_packs();
    for (unsigned i = 0; i < 2; i++)
        CU_ASSERT_EQUAL(on_part(OBJ_WRITE, ino + i, 0, "head", 4), 4);
    CU_ASSERT_EQUAL(cost_of_sync(ino, true), 1);
    CU_ASSERT_EQUAL(cost_of_sync(ino, false), 2);
    CU_ASSERT_EQUAL(cost_of_sync(ino + 1, false), 1);
    CU_ASSERT_EQUAL(on_part(OBJ_WRITE, ino, 0, "news", 4), 4);
    obj_mem_disk_fault(kit.disk, 1, EIO);
    CU_ASSERT_EQUAL(on_part(OBJ_SYNC, ino, 0, NULL, 0), -EIO);
    CU_ASSERT_EQUAL(cost_of_sync(ino + 1, false), 3);
    obj_close(store);
}

/* Write so many bytes through the sums, and end in order. */
static void write_object(uint64_t ino, size_t size, bool packs)
{
    static char bytes[SLOT_DATA_MAX + 1];
    struct obj_store *sums;

    memset(bytes, 'a', size);
    kit.packs = packs;
    sums = fixture_open();
    CU_ASSERT_EQUAL(do_io(sums, OBJ_WRITE, ino, 0, bytes, size), (int64_t)size);
    end_orderly(sums);
    sums = fixture_open();
    CU_ASSERT_EQUAL(do_io(sums, OBJ_READ, ino, 0, bytes, size), (int64_t)size);
    CU_ASSERT_EQUAL(stats_of(sums).bytes_resummed, 0);
    obj_close(sums);
}

static void test_small_objects_get_slots_unless_they_have_a_file(void)
{
    uint64_t ino = FIRST + 2 * PACK_SLOTS;

    kit_below = &packs_over_mem;
    write_object(ino, 1000, false);
    write_object(ino, 2000, true);
    CU_ASSERT(has_file(ino, 1) && !has_file(ino, PACK_PART));
    write_object(ino + 1, SLOT_DATA_MAX, true);
    CU_ASSERT(!has_file(ino + 1, 1) && has_file(ino, PACK_PART));
    write_object(ino + 1, SLOT_DATA_MAX + 1, true);
    CU_ASSERT(has_file(ino + 1, 1) && !has_file(ino, PACK_PART));
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_parts_match_a_model),
        UNIT_TEST(test_a_part_that_moves_out_is_never_lost),
        UNIT_TEST(test_the_last_slot_takes_its_pack_along),
        UNIT_TEST(test_damage_in_a_free_slot_hides_no_file),
        UNIT_TEST(test_syncs_are_shared_until_one_fails),
        UNIT_TEST(test_small_objects_get_slots_unless_they_have_a_file),
    };
    int rc;

    if (kit_init() != 0)
        return EXIT_FAILURE;
    rc = UNIT_MAIN("packs", tests);
    kit_fini();
    return rc;
}
