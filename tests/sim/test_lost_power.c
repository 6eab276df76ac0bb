/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A sync after a server has lost power and is back: it fails, and goes on to,
 * if something may be lost that was written before, and only then; also where
 * one writes and another syncs.
 */
#include "client/cli.h"
#include "sim/posix_kit.h"
#include "tests/base/unit.h"

#include <errno.h>
#include <string.h>

#define STRIPE 4096u
#define LEN (4 * STRIPE) /* a stripe on each target */

static uint8_t bytes[LEN], found[LEN];

static int write_at(struct capstan_file *file, uint64_t offset, size_t len)
{
    size_t done = 0;
    int rc = capstan_file_write(file, offset, bytes + offset, len, &done);

    CU_ASSERT_EQUAL(done, rc == 0 ? len : 0);
    return rc;
}

static void check_whole(struct capstan_file *file)
{
    size_t done = 0;

    memset(found, 0, LEN);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, found, LEN, &done), 0);
    CU_ASSERT_EQUAL(done, LEN);
    CU_ASSERT_EQUAL(memcmp(found, bytes, LEN), 0);
}

/* A file with a stripe on each target, whose name is durable. */
static struct capstan_file *make_wide(void)
{
    struct capstan_file *file = make("/f", 0644);

    CU_ASSERT_EQUAL(write_at(file, 0, LEN), 0);
    sim_run(&sim, 2 * NS_PER_SEC);
    return file;
}

/* The server of a column, as the simulation counts. */
static unsigned server_of(const struct capstan_file *file, unsigned column)
{
    struct capstan_file_layout layout;

    capstan_file_layout(file, &layout);
    return layout.targets[column] - 1u;
}

/* A server loses power and comes back. */
static void lose_power(const struct capstan_file *file, unsigned column)
{
    sim_power_loss(&sim, server_of(file, column));
    sim_run(&sim, 2 * NS_PER_SEC);
}

static void expect_lost(struct capstan_file *file, unsigned column)
{
    char server[16];

    snprintf(server, sizeof(server), "server s%u", server_of(file, column) + 1);
    for (int i = 0; i < 2; i++) {
        CU_ASSERT_EQUAL(capstan_file_sync(file), -EIO);
        CU_ASSERT(strstr(capstan_session_error(s(0)), "/f: target") != NULL);
        CU_ASSERT(strstr(capstan_session_error(s(0)), server) != NULL);
        CU_ASSERT(strstr(capstan_session_error(s(0)), "anew") != NULL);
    }
}

static void test_what_was_written_before_power_went_fails_the_sync(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    lose_power(file, 2);
    expect_lost(file, 2);
    CU_ASSERT_EQUAL(write_at(file, 0, LEN),
                    0); /* who knows what else there was */
    expect_lost(file, 2);
    CU_ASSERT_EQUAL(capstan_file_close(&file), -EIO);
    stop();
}

static void test_writing_after_the_loss_does_not_hide_it(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    lose_power(file, 0);
    CU_ASSERT_EQUAL(write_at(file, 0, LEN), 0);
    expect_lost(file, 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), -EIO);
    stop();
}

static void test_a_killed_server_loses_nothing(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    for (unsigned i = 0; i < sim.config.ntargets; i++)
        sim_kill(&sim, i);
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    check_whole(file);
    for (unsigned i = 0; i < sim.config.ntargets; i++)
        sim_power_loss(&sim, i);
    check_whole(file);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    stop();
}

static void test_what_was_synced_before_is_not_lost(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    lose_power(file, 1);
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    check_whole(file);
    CU_ASSERT_EQUAL(write_at(file, 0, LEN), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    stop();
}

static void test_other_columns_than_the_written_ones_may_lose_power(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    CU_ASSERT_EQUAL(write_at(file, STRIPE, STRIPE), 0);
    lose_power(file, 2);
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    CU_ASSERT_EQUAL(write_at(file, STRIPE, STRIPE), 0);
    lose_power(file, 1);
    expect_lost(file, 1);
    CU_ASSERT_EQUAL(capstan_file_close(&file), -EIO);
    stop();
}

static void test_power_that_goes_under_the_sync_fails_it(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    sim_power_loss(&sim,
                   server_of(file, 3)); /* back when the sync asks again */
    expect_lost(file, 3);
    CU_ASSERT_EQUAL(capstan_file_close(&file), -EIO);
    stop();
}

static void test_a_size_that_was_set_is_a_change_too(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    CU_ASSERT_EQUAL(capstan_file_truncate(file, 100), 0);
    lose_power(file, 0);
    expect_lost(file, 0);
    CU_ASSERT_EQUAL(capstan_file_truncate(file, 0), 0);
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    CU_ASSERT_EQUAL(capstan_file_allocate(file, 0, LEN, 0), 0);
    lose_power(file, 3);
    expect_lost(file, 3);
    CU_ASSERT_EQUAL(capstan_file_close(&file), -EIO);
    stop();
}

static void test_a_file_written_anew_is_whole(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    lose_power(file, 2);
    expect_lost(file, 2);
    CU_ASSERT_EQUAL(capstan_file_truncate(file, 0), 0);
    CU_ASSERT_EQUAL(write_at(file, 0, LEN), 0);
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    check_whole(file);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    stop();
}

static void test_a_file_opened_anew_can_be_synced(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    lose_power(file, 2);
    CU_ASSERT_EQUAL(capstan_file_close(&file), -EIO);
    file = make("/f", 0644);
    CU_ASSERT_EQUAL(write_at(file, 0, LEN), 0);
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    check_whole(file);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    stop();
}

/* Also a file of one stripe, which closing would take for removed. */
static void test_a_lost_name_is_not_a_removal(void)
{
    unsigned lost = 0;

    for (unsigned variant = 0; variant < 24; variant++) {
        struct capstan_file *file;
        struct capstan_stat stat;

        start();
        rng_init(&sim.rng, variant);
        file = make("/f", 0644);
        if (variant % 2 == 0)
            CU_ASSERT_EQUAL(write_at(file, 0, 100), 0);
        lose_power(file, 0);
        if (capstan_lstat(s(1), "/f", &stat) == 0) {
            CU_ASSERT_EQUAL(capstan_file_sync(file),
                            variant % 2 == 0 ? -EIO : 0);
        } else {
            lost++;
            expect_lost(file, 0);
        }
        capstan_file_close(&file);
        sim_fini(&sim); /* an object without a name may be left */
    }
    CU_ASSERT(lost > 0 && lost < 24);
}

static void test_a_removed_file_is_told_from_a_lost_one(void)
{
    struct capstan_file *file;

    start();
    file = make_wide();
    CU_ASSERT_EQUAL(capstan_unlink(s(1), "/f"), 0);
    sim_kill(&sim, server_of(file, 0));
    CU_ASSERT_EQUAL(capstan_file_sync(file), -ESTALE);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    stop();
}

/* A replaced file keeps its inode for a while. One server is slow to free its part,
 * and the home may lose power meanwhile. */
static void test_a_file_that_is_half_freed_shows_no_holes(void)
{
    for (unsigned variant = 0; variant < 4; variant++) {
        struct capstan_file *file, *other;
        struct sim_server *slow;
        uint64_t ino;
        size_t done;

        start();
        file = make_wide();
        ino = capstan_file_ino(file);
        slow = &sim.servers[server_of(file, 1)];
        other = make("/new", 0644);
        CU_ASSERT_EQUAL(capstan_file_close(&other), 0);
        sim_run(&sim, 3 * NS_PER_SEC);
        CU_ASSERT_EQUAL(capstan_rename(s(1), "/new", "/f", 0), 0);
        sim_run(&sim, 3 * NS_PER_SEC);
        check_whole(file);
        kv_mem_disk_fault(slow->names, 0, EIO);
        /* Until the home's object is gone. */
        while (obj_mem_disk_flip_at(sim.servers[server_of(file, 0)].disk, ino, 0,
                                    0, 0))
            sim_run(&sim, 10 * NS_PER_MS);
        if (variant > 0)
            lose_power(file, 0);
        CU_ASSERT_EQUAL(capstan_file_read(file, 0, found, STRIPE, &done),
                        -ESTALE);
        capstan_file_close(&file);
        sim_fini(&sim);
    }
}

/* As a mount does: any of its sessions may be asked to sync. */
static void test_sessions_that_share_a_record_know_of_each_other(void)
{
    struct capstan_unsynced record = {.home = 0};
    struct capstan_file *writer, *syncer;
    struct capstan_opened *opened;

    start();
    writer = make_wide();
    CU_ASSERT_EQUAL(capstan_file_opened(writer, &opened), 0);
    CU_ASSERT_EQUAL(
        capstan_opened_open(s(1), opened,
                            CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_NOSYNC, &syncer),
        0);
    capstan_opened_free(&opened);
    capstan_file_share(writer, &record);
    capstan_file_share(syncer, &record);
    CU_ASSERT_EQUAL(capstan_file_sync(syncer), 0);
    lose_power(writer, 1);
    CU_ASSERT_EQUAL(capstan_file_sync(syncer), 0);
    CU_ASSERT_EQUAL(write_at(writer, 0, LEN), 0);
    lose_power(writer, 1);
    CU_ASSERT_EQUAL(capstan_file_sync(syncer), -EIO);
    expect_lost(writer, 1);
    CU_ASSERT_EQUAL(capstan_file_truncate(syncer, 0), 0);
    CU_ASSERT_EQUAL(write_at(writer, 0, LEN), 0);
    CU_ASSERT_EQUAL(capstan_file_sync(syncer), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&syncer), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&writer), 0);
    stop();
}

/* Hand over as ranks do; `lost` between the writes of the two. */
static int sync_for_two(struct capstan_file *one, struct capstan_file *two,
                        bool is_lost)
{
    uint64_t words[CAPSTAN_UNSYNCED_WORDS], more[CAPSTAN_UNSYNCED_WORDS];

    CU_ASSERT_EQUAL(write_at(one, 0, LEN), 0);
    if (is_lost)
        lose_power(one, 2);
    CU_ASSERT_EQUAL(write_at(two, 0, LEN), 0);
    capstan_unsynced_take(one, words);
    capstan_unsynced_take(two, more);
    for (unsigned i = 0; i < CAPSTAN_UNSYNCED_WORDS; i++)
        words[i] |= more[i];
    capstan_unsynced_add(two, words);
    return capstan_file_sync(two);
}

static void test_who_syncs_for_others_takes_on_their_changes(void)
{
    struct capstan_file *one, *two;

    start();
    one = make_wide();
    CU_ASSERT_EQUAL(capstan_file_sync(one), 0);
    CU_ASSERT_EQUAL(
        capstan_file_open(s(1), "/f", CAPSTAN_OPEN_WRITE, NULL, &two), 0);
    CU_ASSERT_EQUAL(sync_for_two(one, two, false), 0);
    CU_ASSERT_EQUAL(sync_for_two(one, two, true), -EIO);
    CU_ASSERT_EQUAL(sync_for_two(one, two, false), -EIO);
    CU_ASSERT_EQUAL(capstan_file_sync(one), 0); /* it has handed them over */
    CU_ASSERT_EQUAL(capstan_file_close(&two), -EIO);
    CU_ASSERT_EQUAL(capstan_file_close(&one), 0);
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_what_was_written_before_power_went_fails_the_sync),
        UNIT_TEST(test_writing_after_the_loss_does_not_hide_it),
        UNIT_TEST(test_a_killed_server_loses_nothing),
        UNIT_TEST(test_what_was_synced_before_is_not_lost),
        UNIT_TEST(test_other_columns_than_the_written_ones_may_lose_power),
        UNIT_TEST(test_power_that_goes_under_the_sync_fails_it),
        UNIT_TEST(test_a_size_that_was_set_is_a_change_too),
        UNIT_TEST(test_a_file_written_anew_is_whole),
        UNIT_TEST(test_a_file_opened_anew_can_be_synced),
        UNIT_TEST(test_a_lost_name_is_not_a_removal),
        UNIT_TEST(test_a_removed_file_is_told_from_a_lost_one),
        UNIT_TEST(test_a_file_that_is_half_freed_shows_no_holes),
        UNIT_TEST(test_sessions_that_share_a_record_know_of_each_other),
        UNIT_TEST(test_who_syncs_for_others_takes_on_their_changes),
    };

    for (size_t i = 0; i < LEN; i++)
        bytes[i] = (uint8_t)(1 + i % 251);
    has_wrong_clocks = true;
    return UNIT_MAIN("sim/lost_power", tests);
}
