/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Scrubbing a target step by step: every damaged block is reported once,
 * however the steps fall, and however many there are; files that come and go
 * meanwhile neither end the scrub early nor count as damaged.
 */
#include "capstan/cluster.h"
#include "capstan/file.h"
#include "capstan/namespace.h"
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include <stdlib.h>
#include <string.h>

#define BLOCK 4096u
#define SMALL 3000u
#define BAD_ROOM 256 /* of one step */
#define FOUND_MAX 20000
#define STEPS_MAX 100000

static struct sim_cluster sim;
static struct capstan_scrub_bad found[FOUND_MAX];
static size_t nfound;

static void start(void)
{
    struct sim_config config = {.seed = 5,
                                .has_wrong_clocks = true,
                                .ntargets = 1,
                                .nclients = 1,
                                .stripe_size = 1u << 20,
                                .timeout_ms = 60000};

    sim_init(&sim, &config);
}

static uint64_t write_file(const char *path, size_t len)
{
    struct capstan_stat stat_buf = {0};
    struct capstan_file *file;
    char *bytes = calloc(1, len + 1);
    size_t done;

    memset(bytes, 'x', len);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(sim.clients[0], path,
                          CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                          &file),
        0);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, len, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    CU_ASSERT_EQUAL(capstan_lstat(sim.clients[0], path, &stat_buf), 0);
    free(bytes);
    return stat_buf.ino;
}

/* One block, mostly; some two, some three. */
static uint64_t write_small(const char *prefix, unsigned i)
{
    char path[32];

    snprintf(path, sizeof(path), "/%s%u", prefix, i);
    return write_file(path, i % 100 == 7 ? 9000 : 1 + i * 2 % 5000);
}

static void remove_file(const char *prefix, unsigned i)
{
    char path[32];

    snprintf(path, sizeof(path), "/%s%u", prefix, i);
    CU_ASSERT_EQUAL(capstan_unlink(sim.clients[0], path), 0);
}

/* Only what has its sums can be found damaged. */
static void wait_for_sums(void)
{
    for (unsigned i = 0; i < 1000; i++) {
        if (sim_counter(&sim, COUNTER_objects_dirty) == 0)
            return;
        sim_run(&sim, NS_PER_SEC / 4);
    }
    CU_FAIL("objects stay dirty");
}

/* A few at a time: the store has room for 12 objects, and one that it forgets
 * before its sums are on the device is summed anew after a kill. */
static void write_many(uint64_t inos[SMALL])
{
    for (unsigned i = 0; i < SMALL; i++) {
        inos[i] = write_small("f", i);
        if (i % 8 == 7)
            wait_for_sums();
    }
}

static void ignore(struct obj_io *io)
{
    (void)io;
}

static int64_t transfer(struct obj_store *store, enum obj_verb verb,
                        uint64_t ino, uint64_t offset, char *byte)
{
    struct obj_io io = {.verb = verb,
                        .ino = ino,
                        .offset = offset,
                        .length = 1,
                        .memory = byte,
                        .done = ignore};

    obj_submit(store, &io);
    obj_poll(store);
    return io.result;
}

/* Flip a bit of each of the first blocks of an object. */
static void damage_object(struct obj_store *store, uint64_t ino,
                          unsigned blocks)
{
    char byte;

    for (unsigned i = 0; i < blocks; i++) {
        CU_ASSERT_EQUAL(
            transfer(store, OBJ_READ, ino, (uint64_t)i * BLOCK, &byte), 1);
        byte ^= 4;
        CU_ASSERT_EQUAL(
            transfer(store, OBJ_WRITE, ino, (uint64_t)i * BLOCK, &byte), 1);
    }
}

/* Damage behind the server's back; it comes back by itself. */
static void damage(const uint64_t *inos, size_t n, unsigned blocks)
{
    struct obj_config config = {.disk = sim.servers[0].disk};
    struct obj_store *store;

    sim_kill(&sim, 0);
    CU_ASSERT_EQUAL_FATAL(obj_open(&obj_mem, &config, &store), 0);
    for (size_t i = 0; i < n; i++)
        damage_object(store, inos[i], blocks);
    obj_close(store);
}

static int step(struct capstan_scrub *scrub, uint64_t budget)
{
    size_t n = 0;
    int rc;

    CU_ASSERT_FATAL(nfound + BAD_ROOM <= FOUND_MAX);
    rc = capstan_target_scrub(sim.clients[0], 1, budget, scrub, found + nfound,
                              BAD_ROOM, &n);
    nfound += n;
    return rc;
}

static void scrub_all(struct capstan_scrub *scrub, uint64_t budget)
{
    unsigned steps = 0;

    nfound = 0;
    *scrub = (struct capstan_scrub){0};
    while (!scrub->is_done && steps++ < STEPS_MAX)
        CU_ASSERT_EQUAL_FATAL(step(scrub, budget), 0);
    CU_ASSERT(scrub->is_done);
    CU_ASSERT_EQUAL(scrub->bad, nfound);
}

static unsigned times_found(uint64_t ino, uint64_t offset)
{
    unsigned times = 0;

    for (size_t i = 0; i < nfound; i++)
        times += found[i].ino == ino && found[i].offset == offset;
    return times;
}

static void test_every_small_file_is_reported_whatever_the_budget(void)
{
    static const uint64_t budgets[] = {
        0, 1, BLOCK, BLOCK + 1, 2 * BLOCK, 10000, 1u << 20, 8u << 20, 64u << 20,
    };
    static uint64_t inos[SMALL];
    struct capstan_scrub scrub;
    size_t missed;

    start();
    write_many(inos);
    wait_for_sums();
    scrub_all(&scrub, 8u << 20);
    CU_ASSERT_EQUAL(scrub.objects, SMALL);
    CU_ASSERT_EQUAL(nfound, 0);
    damage(inos, SMALL, 1);
    for (size_t k = 0; k < sizeof(budgets) / sizeof(budgets[0]); k++) {
        scrub_all(&scrub, budgets[k]);
        CU_ASSERT_EQUAL(scrub.objects, SMALL);
        CU_ASSERT_EQUAL(nfound, SMALL);
        missed = 0;
        for (unsigned i = 0; i < SMALL; i++)
            missed += times_found(inos[i], 0) != 1;
        CU_ASSERT_EQUAL(missed, 0);
    }
    sim_fini(&sim);
}

/* 256 blocks fill an answer; here it is full in an object, at the end of one,
 * and at the end of the last. */
static void test_more_damage_than_an_answer_holds_is_reported_whole(void)
{
    static const unsigned blocks[] = {1, 255, 256, 257, 700, 512, 63};
    enum { FILES = sizeof(blocks) / sizeof(blocks[0]) };
    uint64_t inos[FILES];
    struct capstan_scrub scrub;
    size_t all = 0, missed = 0;
    char path[32];

    start();
    for (unsigned i = 0; i < FILES; i++) {
        snprintf(path, sizeof(path), "/f%u", i);
        inos[i] = write_file(path, (size_t)blocks[i] * BLOCK - i);
        all += blocks[i];
    }
    wait_for_sums();
    for (unsigned i = 0; i < FILES; i++)
        damage(&inos[i], 1, blocks[i]);
    for (uint64_t budget = BLOCK; budget <= 64u << 20; budget *= 128) {
        scrub_all(&scrub, budget);
        CU_ASSERT_EQUAL(scrub.objects, FILES);
        CU_ASSERT_EQUAL(nfound, all);
        for (unsigned i = 0; i < FILES; i++)
            for (unsigned k = 0; k < blocks[i]; k++)
                missed += times_found(inos[i], (uint64_t)k * BLOCK) != 1;
        CU_ASSERT_EQUAL(missed, 0);
    }
    sim_fini(&sim);
}

/* Of the files that are there at the beginning every third goes, and new ones
 * come, also the one that a step has stopped in. */
static void test_files_that_come_and_go_do_not_end_a_scrub(void)
{
    static uint64_t inos[SMALL];
    struct capstan_scrub scrub = {0};
    unsigned gone = 0, steps = 0;
    size_t missed = 0;
    uint64_t big;

    start();
    write_many(inos);
    big = write_file("/big", 3u << 20);
    wait_for_sums();
    damage(inos, SMALL, 1);
    for (nfound = 0; !scrub.is_done && steps < STEPS_MAX; steps++) {
        CU_ASSERT_EQUAL_FATAL(step(&scrub, 10 * BLOCK), 0);
        if (scrub.ino == big && scrub.offset > 0 && big != 0) {
            CU_ASSERT_EQUAL(capstan_unlink(sim.clients[0], "/big"), 0);
            sim_run(&sim, NS_PER_SEC); /* its object goes */
            big = 0;
        }
        if (gone < SMALL) {
            remove_file("f", gone);
            write_small("new", gone);
            gone += 3;
        }
    }
    CU_ASSERT(scrub.is_done);
    CU_ASSERT_EQUAL(big, 0);
    for (unsigned i = 0; i < SMALL; i++)
        missed += i % 3 != 0 && times_found(inos[i], 0) != 1;
    CU_ASSERT_EQUAL(missed, 0);
    for (size_t i = 0; i < nfound; i++)
        CU_ASSERT(found[i].ino <= inos[SMALL - 1]); /* no new one */
    sim_fini(&sim);
}

static void test_a_block_that_cannot_be_read_is_reported(void)
{
    struct capstan_scrub scrub;
    uint64_t ino;

    start();
    ino = write_file("/f", 3000);
    wait_for_sums();
    obj_mem_disk_fault(sim.servers[0].disk, 0, EIO);
    scrub_all(&scrub, 8u << 20);
    CU_ASSERT_EQUAL(nfound, 1);
    CU_ASSERT_EQUAL(times_found(ino, 0), 1);
    sim_fini(&sim);
}

static void test_an_object_that_outlives_its_file_is_no_damage(void)
{
    struct capstan_scrub scrub;
    struct obj_mem_disk *before;
    uint64_t inos[3];

    start();
    for (unsigned i = 0; i < 3; i++)
        inos[i] = write_small("f", i);
    wait_for_sums();
    damage(inos, 3, 1);
    CU_ASSERT_EQUAL_FATAL(obj_mem_disk_create(0, &before), 0);
    CU_ASSERT_EQUAL(obj_mem_disk_copy(sim.servers[0].disk, before), 0);
    remove_file("f", 1);
    sim_run(&sim, 60 * NS_PER_SEC);
    sim_kill(&sim, 0);
    CU_ASSERT_EQUAL(obj_mem_disk_copy(before, sim.servers[0].disk), 0);
    scrub_all(&scrub, 1u << 20);
    CU_ASSERT_EQUAL(scrub.objects, 3);
    CU_ASSERT_EQUAL(nfound, 2);
    CU_ASSERT_EQUAL(times_found(inos[1], 0), 0);
    obj_mem_disk_destroy(&before);
    sim_fini(&sim);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_every_small_file_is_reported_whatever_the_budget),
        UNIT_TEST(test_more_damage_than_an_answer_holds_is_reported_whole),
        UNIT_TEST(test_files_that_come_and_go_do_not_end_a_scrub),
        UNIT_TEST(test_a_block_that_cannot_be_read_is_reported),
        UNIT_TEST(test_an_object_that_outlives_its_file_is_no_damage),
    };

    return UNIT_MAIN("sim/scrub", tests);
}
