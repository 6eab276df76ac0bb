/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Objects whose file a copy has lost: they come back from another copy, and
 * what was removed or truncated does not. Planted faults (planted.h) show that
 * the tests can fail.
 */
#include "sim/copies_fixture.h"

#include "capstan/check.h"
#include "capstan/copies.h"
#include "capstan/file.h"
#include "capstan/namespace.h"
#include "server/copies/copies.h"
#include "server/server.h"

#include <stdio.h>
#include <string.h>

static uint64_t ino_of(const char *path)
{
    struct capstan_stat stat = {0};

    CU_ASSERT_EQUAL(capstan_stat(sim.clients[0], path, &stat), 0);
    return stat.ino;
}

/* @return files that read wrong. */
static unsigned read_lost(bool with_sums, enum copies_fault fault)
{
    unsigned n;

    init(2, 2);
    copies_fault = fault;
    CU_ASSERT(sim_lose_object(copy_of(0), ino_of("/f1"), 0, with_sums));
    n = count_wrong('a');
    CU_ASSERT(n > 0 || are_same());
    fini();
    return n;
}

static void test_a_lost_object_is_read_from_the_other_copy(void)
{
    CU_ASSERT_EQUAL(read_lost(true, COPIES_SOUND), 0);
    CU_ASSERT_EQUAL(read_lost(false, COPIES_SOUND), 0);
    CU_ASSERT_EQUAL(read_lost(true, COPIES_NO_SIZES), 1);
}

/* The other copy has missed the last checksums, so the primary fills it. */
static void test_a_fill_does_not_remove_what_the_primary_has_lost(void)
{
    uint64_t ino;

    init(2, 2);
    ino = ino_of("/f2");
    write_files('b');
    sim_kill(&sim, 1);
    sim_freeze(&sim, 1, 4 * NS_PER_SEC);
    sim_run(&sim, 3900 * NS_PER_MS);
    CU_ASSERT(
        dirty_map_has(&copy_of(0)->record->lanes.of[1].missing, lane_of(ino)));
    CU_ASSERT(sim_lose_object(copy_of(0), ino, 0, true));
    await_copies();
    CU_ASSERT_EQUAL(count_wrong('b'), 0);
    CU_ASSERT(are_same());
    fini();
}

static uint64_t ino_of_file(unsigned number)
{
    char path[16];

    snprintf(path, sizeof(path), "/f%u", number);
    return ino_of(path);
}

/* One copy of target 1 loses all objects, whichever target has their inodes, and
 * the machines in `unpowered` lose power.
 * @return files that read wrong from that copy alone. */
static unsigned lose_all(unsigned ncopies, unsigned copy, unsigned unpowered,
                         enum copies_fault fault)
{
    uint64_t inos[FILES];
    unsigned n;

    init(ncopies, ncopies);
    copies_fault = fault;
    for (unsigned i = 0; i < FILES; i++)
        inos[i] = ino_of_file(i);
    for (unsigned i = 0; i < FILES; i++)
        CU_ASSERT(sim_lose_object(copy_of(copy), inos[i], 0, i % 2));
    for (unsigned i = 0; i < ncopies; i++)
        if (unpowered >> i & 1)
            sim_power_loss(&sim, i);
    sim_run(&sim, 20 * NS_PER_SEC);
    await_copies();
    for (unsigned i = 0; i < ncopies; i++)
        if (i != copy) {
            sim_freeze(&sim, copy_of(i)->machine, LONG_NS);
            sim_run(&sim, 10 * NS_PER_SEC);
        }
    n = count_wrong('a');
    fini();
    return n;
}

static void test_a_full_comparison_removes_no_lost_object(void)
{
    CU_ASSERT_EQUAL(lose_all(2, 0, 2, COPIES_SOUND), 0);
    CU_ASSERT_EQUAL(lose_all(2, 0, 3, COPIES_SOUND), 0);
    CU_ASSERT_EQUAL(lose_all(2, 1, 1, COPIES_SOUND), 0);
    CU_ASSERT_EQUAL(lose_all(3, 0, 7, COPIES_SOUND), 0);
    CU_ASSERT_EQUAL(lose_all(2, 0, 2, COPIES_NO_NAMES), FILES);
}

/* Each of the two others is once the one that has it. */
static void test_the_only_copy_with_an_object_takes_over(void)
{
    for (unsigned holder = 1; holder < 3; holder++) {
        uint64_t ino, other;

        init(3, 3);
        ino = ino_of("/f1");
        CU_ASSERT(sim_lose_object(copy_of(3 - holder), ino, 0, true));
        CU_ASSERT(sim_lose_object(copy_of(0), ino, 0, true));
        await_copies();
        CU_ASSERT_EQUAL(count_wrong('a'), 0);
        CU_ASSERT(are_same());
        CU_ASSERT(
            obj_mem_disk_is_same(copy_of(0)->disk, copy_of(2)->disk, &other));
        CU_ASSERT_EQUAL(sim_view(&sim, 1).leader, holder);
        fini();
    }
}

static void test_a_full_comparison_removes_removed_files(void)
{
    uint64_t term;

    init(2, 2);
    sim_power_loss(&sim, 1);
    sim_freeze(&sim, 1, 20 * NS_PER_SEC);
    term = sim_view(&sim, 1).term;
    CU_ASSERT_EQUAL(capstan_unlink(sim.clients[0], "/f0"), 0);
    CU_ASSERT_EQUAL(capstan_unlink(sim.clients[0], "/f1"), 0);
    CU_ASSERT_EQUAL(capstan_rename(sim.clients[0], "/f2", "/f3", 0), 0);
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT(are_same());
    CU_ASSERT_EQUAL(sim_view(&sim, 1).term, term);
    fini();
}

/* The primary loses an object while the other copy is away for 20 s. */
static void lose_alone(uint64_t ino)
{
    sim_freeze(&sim, 1, 20 * NS_PER_SEC);
    CU_ASSERT(sim_lose_object(copy_of(0), ino, 0, true));
}

/* A small file is read with its inode, and the checksums remember it as lost. */
static void test_a_lost_object_is_back_with_the_other_copy(void)
{
    struct capstan_file *file = NULL, *reader = NULL;
    char path[] = "/a", got[8] = "";
    size_t done;

    init(2, 2);
    do {
        capstan_file_close(&file);
        path[1]++;
        CU_ASSERT_FATAL(capstan_file_open(sim.clients[0], path,
                                          CAPSTAN_OPEN_READ |
                                              CAPSTAN_OPEN_WRITE |
                                              CAPSTAN_OPEN_CREATE,
                                          NULL, &file) == 0);
    } while (ino_target(ino_of(path)) != 1);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, "small", 5, &done), 0);
    sim_run(&sim, 5 * NS_PER_SEC);
    lose_alone(ino_of(path));
    capstan_file_open(sim.clients[0], path,
                      CAPSTAN_OPEN_READ | CAPSTAN_OPEN_AHEAD, NULL, &reader);
    CU_ASSERT_EQUAL(capstan_file_read(reader, 0, got, 5, &done), -EIO);
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, "S", 1, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, got, 5, &done), 0);
    CU_ASSERT_STRING_EQUAL(got, "Small");
    capstan_file_close(&reader);
    capstan_file_close(&file);
    fini();
}

static void empty_file(const char *path)
{
    struct capstan_file *file = NULL;

    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(sim.clients[0], path,
                          CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_TRUNCATE, NULL,
                          &file),
        0);
    capstan_file_close(&file);
}

static uint64_t size_of(const char *path)
{
    struct capstan_stat stat = {.size = 1};

    CU_ASSERT_EQUAL(capstan_stat(sim.clients[0], path, &stat), 0);
    return stat.size;
}

static void test_a_lost_object_that_was_truncated_stays_empty(void)
{
    init(2, 2);
    lose_alone(ino_of("/f1"));
    empty_file("/f1");
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT(are_same());
    CU_ASSERT_EQUAL(size_of("/f1"), 0);
    fini();
}

/* Only the backup has the object, as after a loss of power before its sync. */
static void test_a_backup_does_not_undo_a_truncation(void)
{
    for (unsigned copy = 0; copy < 2; copy++) {
        uint64_t ino;

        init(2, 2);
        ino = ino_of("/f1");
        snapshot_take(&snapshot, copy_of(copy));
        CU_ASSERT(sim_lose_object(copy_of(0), ino, 0, true));
        CU_ASSERT(sim_lose_object(copy_of(1), ino, 0, true));
        await_copies();
        empty_file("/f1");
        snapshot_restore(&snapshot, copy_of(copy), false);
        sim_run(&sim, 20 * NS_PER_SEC);
        CU_ASSERT(are_same());
        CU_ASSERT_EQUAL(size_of("/f1"), 0);
        fini();
    }
}

/* The primary has crashed before it wrote the checksums of a new file. It sums
 * the file again, and the other copy, which has lost it, fits the old sums. */
static void test_a_lost_object_mends_nothing(void)
{
    init(2, 2);
    CU_ASSERT_EQUAL(capstan_unlink(sim.clients[0], "/f3"), 0);
    write_files('b');
    sim_kill(&sim, 0);
    await_copies();
    CU_ASSERT(sim_lose_object(copy_of(1), ino_of("/f3"), 0, true));
    await_copies();
    CU_ASSERT_EQUAL(count_wrong('b'), 0);
    fini();
}

/* A write would make a new file there, with holes in place of the old bytes. */
static void test_a_secondary_notices_its_loss_at_the_next_write(void)
{
    struct capstan_file *file = NULL;
    size_t done;

    init(2, 2);
    CU_ASSERT(sim_lose_object(copy_of(1), ino_of("/f1"), 0, true));
    await_copies();
    CU_ASSERT_FATAL(capstan_file_open(sim.clients[0], "/f1", CAPSTAN_OPEN_WRITE,
                                      NULL, &file) == 0);
    CU_ASSERT_EQUAL(capstan_file_write(file, SIZE - BLOCK - 1, "aa", 2, &done),
                    0);
    capstan_file_close(&file);
    await_copies();
    sim_freeze(&sim, copy_of(0)->machine, LONG_NS);
    CU_ASSERT_EQUAL(count_wrong('a'), 0);
    fini();
}

static void note_missing(void *ctx, const struct capstan_problem *problem)
{
    (void)ctx;
    CU_ASSERT_EQUAL(problem->kind, CAPSTAN_PROBLEM_MISSING);
    CU_ASSERT_EQUAL(problem->target, 1);
}

static uint64_t count_problems(void)
{
    const struct capstan_check_options options = {.problem = note_missing};
    struct capstan_check_counts counts = {.problems = UINT64_MAX};

    CU_ASSERT_EQUAL(capstan_check(sim.clients[0], &options, &counts), 0);
    return counts.problems;
}

/* Each copy has lost one object, and the end of another. */
static void test_fsck_finds_and_scrub_restores_what_a_copy_has_lost(void)
{
    uint64_t inos[FILES], mended;

    init(2, 2);
    for (unsigned i = 0; i < FILES; i++)
        inos[i] = ino_of_file(i);
    for (unsigned i = 0; i < FILES; i++)
        CU_ASSERT(
            sim_lose_object(copy_of(i % 2), inos[i], i / 2 * BLOCK, i < 2));
    await_copies();
    CU_ASSERT_EQUAL(count_problems(), FILES);
    CU_ASSERT_EQUAL(operator_scrub(&sim, &mended), 0);
    CU_ASSERT(mended >= FILES);
    CU_ASSERT_EQUAL(count_problems(), 0);
    CU_ASSERT(are_same());
    CU_ASSERT_EQUAL(count_wrong('a'), 0);
    fini();
}

/* The copy leaves at its first lost object, and needs etcd to come back. */
static void test_scrub_awaits_the_copy_that_it_restores(void)
{
    uint64_t mended;

    init(2, 2);
    for (unsigned i = 0; i < FILES; i++)
        CU_ASSERT(sim_lose_object(copy_of(1), ino_of_file(i), 0, true));
    registry_world_stop(sim.registry, sim.clock.now_ns + 12 * NS_PER_SEC);
    CU_ASSERT_EQUAL(operator_scrub(&sim, &mended), 0);
    await_copies();
    CU_ASSERT(are_same());
    fini();
}

/*
 * Losses that no copy makes good.
 */

static int read_whole(const char *path)
{
    struct capstan_file *file = NULL;
    char got[SIZE];
    size_t done;
    int rc =
        capstan_file_open(sim.clients[0], path, CAPSTAN_OPEN_READ, NULL, &file);

    if (rc == 0)
        rc = capstan_file_read(file, 0, got, SIZE, &done);
    capstan_file_close(&file);
    return rc;
}

static void note_incomplete(void *ctx, const struct capstan_problem *problem)
{
    CU_ASSERT_EQUAL(problem->kind, CAPSTAN_PROBLEM_INCOMPLETE);
    strcat(ctx, capstan_problem_path(problem));
}

static bool are_listed(const char *wanted)
{
    char paths[256] = "";
    const struct capstan_check_options options = {.problem = note_incomplete,
                                                  .ctx = paths};
    struct capstan_check_counts counts;

    return capstan_check(sim.clients[0], &options, &counts) == 0 &&
           strcmp(paths, wanted) == 0;
}

static void test_the_only_copy_tells_of_an_object_that_is_gone_or_short(void)
{
    for (uint64_t left = 0; left <= BLOCK; left += BLOCK) {
        uint64_t mended;

        init(2, 1);
        CU_ASSERT(sim_lose_object(copy_of(0), ino_of("/f1"), left, false));
        CU_ASSERT(left > 0 || size_of("/f1") == SIZE);
        CU_ASSERT_EQUAL(read_whole("/f1"), -EIO);
        CU_ASSERT_EQUAL(size_of("/f1"), SIZE);
        CU_ASSERT_EQUAL(count_wrong('a'), 1);
        CU_ASSERT(are_listed("/f1"));
        CU_ASSERT(left == 0 || operator_scrub(&sim, &mended) == 1);
        empty_file("/f1");
        sim_kill(&sim, 0);
        CU_ASSERT_EQUAL(size_of("/f1"), 0);
        write_files('b');
        CU_ASSERT_EQUAL(count_wrong('b'), 0);
        CU_ASSERT(are_listed(""));
        fini();
    }
}

/* The other copy has lost power, so it is compared in full. */
static void test_a_fill_does_not_cut_what_the_primary_has_lost(void)
{
    init(2, 2);
    CU_ASSERT(sim_lose_object(copy_of(0), ino_of("/f1"), BLOCK, false));
    sim_power_loss(&sim, 1);
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT(are_same());
    CU_ASSERT_EQUAL(count_wrong('a'), 0);
    fini();
}

/* Target 1 goes on with a backup that is older than a file of target 2.
 * @return how that file reads, after a takeover. */
static int read_after_promotion(enum copies_fault fault)
{
    static char bytes[SIZE] = {1};
    struct capstan_file *file = NULL;
    char path[] = "/a";
    size_t done;
    int rc;

    init(2, 2);
    copies_fault = fault;
    snapshot_take(&snapshot, copy_of(1));
    do {
        capstan_file_close(&file);
        path[1]++;
        CU_ASSERT_FATAL(
            capstan_file_open(sim.clients[0], path,
                              CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                              &file) == 0);
    } while (ino_target(ino_of(path)) != 2);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, SIZE, &done), 0);
    capstan_file_close(&file);
    sim_stop(&sim, 0);
    await_copies();
    sim_device_loss(&sim, 0);
    snapshot_restore(&snapshot, copy_of(1), false);
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT_EQUAL(operator_promote(&sim, 1), 1);
    await_copies();
    CU_ASSERT(fault != COPIES_SOUND || are_listed(path));
    sim_freeze(&sim, copy_of(1)->machine, LONG_NS);
    rc = read_whole(path);
    CU_ASSERT_EQUAL(count_wrong('a'), 0);
    CU_ASSERT_EQUAL(capstan_unlink(sim.clients[0], path), 0);
    fini();
    return rc;
}

static void test_a_forced_promotion_serves_no_holes(void)
{
    CU_ASSERT_EQUAL(read_after_promotion(COPIES_SOUND), -EIO);
    CU_ASSERT_EQUAL(read_after_promotion(COPIES_NO_LOSS), 0);
}

/* Create a file whose column 2 lies on target 1, of four. */
static void put_across(char path[8], size_t size)
{
    static char bytes[SIZE] = {1};
    struct capstan_file *file = NULL;
    size_t done;

    do
        path[2]++;
    while (capstan_name_target(sim.clients[0], INO_ROOT, path + 1) != 3);
    CU_ASSERT_FATAL(capstan_file_open(sim.clients[0], path,
                                      CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE,
                                      NULL, &file) == 0);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, size, &done), 0);
    capstan_file_close(&file);
}

static void test_a_stale_copy_marks_the_files_that_reach_it(void)
{
    char below[8] = "/bA", up_to[8] = "/uA", into[8] = "/iA";
    struct capstan_file *file = NULL;

    init(4, 2);
    put_across(below, 2 * BLOCK - 1);
    put_across(up_to, 2 * BLOCK);
    snapshot_take(&snapshot, copy_of(1));
    put_across(into, 2 * BLOCK + 1);
    sim_stop(&sim, 0);
    await_copies();
    sim_device_loss(&sim, 0);
    snapshot_restore(&snapshot, copy_of(1), false);
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT_EQUAL(operator_promote(&sim, 1), 1);
    CU_ASSERT_EQUAL(count_wrong('a'), 0);
    CU_ASSERT_EQUAL(read_whole(below), 0);
    CU_ASSERT_EQUAL(read_whole(into), -EIO);
    CU_ASSERT_EQUAL(read_whole(up_to), -EIO);
    CU_ASSERT_FATAL(capstan_file_open(sim.clients[0], up_to, CAPSTAN_OPEN_WRITE,
                                      NULL, &file) == 0);
    CU_ASSERT_EQUAL(capstan_file_truncate(file, 2 * BLOCK), 0);
    capstan_file_close(&file);
    CU_ASSERT(read_whole(up_to) == 0 && size_of(up_to) == 2 * BLOCK);
    fini();
}

/* A home that is down keeps the marking open, and a restart repeats it. */
static void test_files_from_after_a_promotion_are_never_marked(void)
{
    char before[8] = "/bA", after[8] = "/aA";

    init(4, 2);
    put_across(before, 2 * BLOCK + 1);
    sim_device_loss(&sim, 0);
    sim_device_loss(&sim, 4);
    sim_run(&sim, 20 * NS_PER_SEC);
    sim.servers[1].is_hung = sim.servers[5].is_hung = true;
    CU_ASSERT_EQUAL(capstan_copy_lead(sim.clients[0], 1, 0, 1), 0);
    put_across(after, BLOCK + 1);
    sim_kill(&sim, copy_of(0)->machine);
    sim.servers[1].is_hung = sim.servers[5].is_hung = false;
    await_copies();
    CU_ASSERT_EQUAL(read_whole(before), -EIO);
    CU_ASSERT_EQUAL(read_whole(after), 0);
    fini();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_lost_object_is_read_from_the_other_copy),
        UNIT_TEST(test_a_fill_does_not_remove_what_the_primary_has_lost),
        UNIT_TEST(test_a_full_comparison_removes_no_lost_object),
        UNIT_TEST(test_the_only_copy_with_an_object_takes_over),
        UNIT_TEST(test_a_full_comparison_removes_removed_files),
        UNIT_TEST(test_a_lost_object_is_back_with_the_other_copy),
        UNIT_TEST(test_a_lost_object_that_was_truncated_stays_empty),
        UNIT_TEST(test_a_backup_does_not_undo_a_truncation),
        UNIT_TEST(test_a_lost_object_mends_nothing),
        UNIT_TEST(test_a_secondary_notices_its_loss_at_the_next_write),
        UNIT_TEST(test_fsck_finds_and_scrub_restores_what_a_copy_has_lost),
        UNIT_TEST(test_scrub_awaits_the_copy_that_it_restores),
        UNIT_TEST(test_the_only_copy_tells_of_an_object_that_is_gone_or_short),
        UNIT_TEST(test_a_fill_does_not_cut_what_the_primary_has_lost),
        UNIT_TEST(test_a_forced_promotion_serves_no_holes),
        UNIT_TEST(test_a_stale_copy_marks_the_files_that_reach_it),
        UNIT_TEST(test_files_from_after_a_promotion_are_never_marked),
    };

    return UNIT_MAIN("sim/lost_objects", tests);
}
