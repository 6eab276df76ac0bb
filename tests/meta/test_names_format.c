/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * names_format: versions, owners and the inode counter, over both key-value
 * stores; loss of power over kv_mem.
 */
#include "meta/names_format.c"

#include "base/rng.h"
#include "tests/meta/names_fixture.h"

#include <string.h>

/* Close the names, give a key this value, and try to open them again. */
static int reopen_with(enum names_kind kind, const void *value, size_t len,
                       uint16_t target)
{
    struct names_key key = names_key_kind(kind);
    struct names *names = NULL;
    int rc;

    fixture_damage(&key, value, len);
    CU_ASSERT_EQUAL(kv_commit(fixture.kv, false), 0);
    rc = names_create(fixture.kv, target, &names);
    CU_ASSERT_EQUAL(rc == 0, names != NULL);
    names_destroy(&names);
    CU_ASSERT_EQUAL_FATAL(kv_begin(fixture.kv), 0);
    return rc;
}

static void test_other_formats_are_refused(void)
{
    fixture_start();
    CU_ASSERT_EQUAL(reopen_with('v', "\10\0\0\0\7\0", 6, 7), -EINVAL);
    CU_ASSERT_EQUAL(reopen_with('v', "\10\0\0\0new fields", 14, 7), -EINVAL);
    CU_ASSERT_EQUAL(reopen_with('v', "\2\0\0\0\7\0", 6, 8), -EINVAL);
    CU_ASSERT_EQUAL(reopen_with('v', "\2\0\0\0\7", 5, 7), -EIO);
    CU_ASSERT_EQUAL(reopen_with('v', "", 0, 7), -EIO);
    CU_ASSERT_EQUAL(reopen_with('v', "\2\0\0\0\7\0", 6, 7), 0);
    fixture_stop();
}

static void test_damaged_counter_is_an_error(void)
{
    fixture_start();
    CU_ASSERT_EQUAL(reopen_with('n', "\0\0\0\0\0\0\0\0", 8, 7), -EIO);
    CU_ASSERT_EQUAL(reopen_with('n', "\0\0\0\0\0\0\2\0", 8, 7), -EIO);
    CU_ASSERT_EQUAL(reopen_with('n', "\1", 1, 7), -EIO);
    CU_ASSERT_EQUAL(reopen_with('n', "\1\0\0\0\0\0\0\0", 8, 7), 0);
    fixture_stop();
}

static void test_foreign_store_is_refused(void)
{
    struct names_key key = names_key_kind(NAMES_FORMAT);

    fixture_start();
    CU_ASSERT_EQUAL(kv_del(fixture.kv, key.bytes, key.len), 0);
    CU_ASSERT_EQUAL(reopen_with('x', "?", 1, 7), -EINVAL);
    fixture_stop();
}

static uint64_t issue(void)
{
    uint64_t ino = 0;

    CU_ASSERT_EQUAL(names_issue(fixture.names, &ino), 0);
    CU_ASSERT_EQUAL(ino_target(ino), FIXTURE_TARGET);
    return ino;
}

static void test_numbers_rise_over_rollback_and_reopening(void)
{
    uint64_t last, next;

    fixture_start();
    last = issue();
    CU_ASSERT_EQUAL(last, ino_make(FIXTURE_TARGET, 1));
    kv_rollback(fixture.kv);
    CU_ASSERT_EQUAL(kv_begin(fixture.kv), 0);
    for (unsigned round = 0; round < 3; round++) {
        next = issue();
        CU_ASSERT(next > last);
        last = next;
        fixture_reopen();
    }
    fixture_stop();
}

static unsigned level_now(void)
{
    unsigned level = UINT32_MAX;

    CU_ASSERT_EQUAL(names_level_get(fixture.names, &level), 0);
    return level;
}

static void test_a_new_store_begins_at_the_floor_and_never_falls(void)
{
    fixture_start();
    fixture_reopen();
    CU_ASSERT_EQUAL(level_now(), LEVEL_FLOOR);
    CU_ASSERT_EQUAL(names_level_put(fixture.names, LEVEL_FLOOR - 1), 0);
    fixture_reopen();
    CU_ASSERT_EQUAL(level_now(), LEVEL_FLOOR);
    fixture_stop();
}

static void test_wide_numbers_are_kept_apart(void)
{
    struct names_key key = names_key_kind(NAMES_COUNTER);
    unsigned char value[8];
    uint64_t wide[2];

    fixture_start();
    names_u64_encode(INO_WIDE - COUNTER_JUMP - 20, value);
    fixture_damage(&key, value, 8);
    fixture_reopen();
    for (unsigned i = 0; i < 2; i++)
        CU_ASSERT_EQUAL(names_issue_wide(fixture.names, 16, &wide[i]), 0);
    CU_ASSERT(ino_is_wide(wide[0]) && wide[1] == wide[0] + 1);
    CU_ASSERT_EQUAL(issue(), ino_make(FIXTURE_TARGET, 2 * INO_WIDE));
    names_u64_encode(INO_WIDE + 1, value);
    CU_ASSERT_EQUAL(reopen_with('n', (char *)value, 8, 7), -EINVAL);
    fixture_stop();
}

static void test_last_number_is_the_last(void)
{
    struct names_key key = names_key_kind(NAMES_COUNTER);
    unsigned char value[8];
    uint64_t ino = 0;

    fixture_start();
    names_u64_encode(COUNTER_MAX - INO_WIDE - COUNTER_JUMP, value);
    fixture_damage(&key, value, 8);
    fixture_reopen();
    CU_ASSERT_EQUAL(issue(), ino_make(FIXTURE_TARGET, COUNTER_MAX - INO_WIDE));
    CU_ASSERT_EQUAL(names_issue(fixture.names, &ino), -ENOSPC);
    CU_ASSERT_EQUAL(ino, 0);
    fixture_reopen();
    CU_ASSERT_EQUAL(names_issue(fixture.names, &ino), -ENOSPC);
    fixture_stop();
}

/* Numbers of commits that the power took are not issued again. */
static void test_numbers_are_new_after_loss_of_power(void)
{
    uint64_t last = 0;
    struct rng rng;

    if (fixture.driver != &kv_mem)
        return; /* RocksDB's device does not lose power on request */
    fixture_start();
    rng_init(&rng, unit_seed());
    for (unsigned round = 0; round < 50; round++) {
        for (uint64_t n = 1 + rng_below(&rng, 20); n > 0; n--) {
            uint64_t ino = issue();

            CU_ASSERT(ino > last);
            last = ino;
            fixture_commit();
        }
        names_destroy(&fixture.names);
        kv_close(fixture.kv);
        kv_mem_disk_power_loss(fixture.config.disk, rng_next(&rng));
        CU_ASSERT_EQUAL(kv_open(&kv_mem, &fixture.config, &fixture.kv), 0);
        CU_ASSERT_EQUAL_FATAL(
            names_create(fixture.kv, FIXTURE_TARGET, &fixture.names), 0);
        CU_ASSERT_EQUAL(kv_begin(fixture.kv), 0);
    }
    fixture_stop();
}

static void test_the_stored_counter_is_ahead_and_seldom_written(void)
{
    struct names_key key = names_key_kind(NAMES_COUNTER);
    uint64_t stored = 0, before = 0;
    unsigned nwrites = 0;

    fixture_start();
    for (unsigned i = 0; i < 1000; i++) {
        uint64_t ino = issue();

        CU_ASSERT_EQUAL(names_get_u64(fixture.names, &key, &stored), 0);
        CU_ASSERT(ino < ino_make(FIXTURE_TARGET, stored));
        if (stored == before) {
            fixture_commit();
            continue;
        }
        nwrites++;
        before = stored;
        kv_rollback(fixture.kv); /* the next number must write it again */
        names_undone(fixture.names);
        CU_ASSERT_EQUAL_FATAL(kv_begin(fixture.kv), 0);
    }
    CU_ASSERT_EQUAL(nwrites, 4);
    fixture_stop();
}

static void test_create_survives_failures(void)
{
    struct names *names = NULL;
    int rc = -ENOMEM;

    if (fixture.driver != &kv_mem)
        return; /* its faults are of kv_mem's making */
    fixture_start();
    kv_rollback(fixture.kv);
    for (int n = 0; rc != 0 && n < 50; n++) {
        mem_fault_set(n);
        rc = names_create(fixture.kv, FIXTURE_TARGET, &names);
        mem_fault_set(-1);
        CU_ASSERT(rc == 0 || (rc == -ENOMEM && names == NULL));
    }
    CU_ASSERT_EQUAL(rc, 0);
    names_destroy(&names);
    kv_mem_disk_fault(fixture.config.disk, 0, ENOSPC);
    CU_ASSERT_EQUAL(names_create(fixture.kv, FIXTURE_TARGET, &names), -ENOSPC);
    CU_ASSERT_PTR_NULL(names);
    fixture_stop();
}

/* @return how far the counter has moved. */
static uint64_t follow_restore(uint64_t incarnation, uint64_t generation,
                               uint64_t expected)
{
    struct names_restore restore = {1, incarnation, generation, 1000};
    uint64_t before = fixture.names->next;

    CU_ASSERT_EQUAL(kv_commit(fixture.kv, false), 0);
    CU_ASSERT_EQUAL(names_follow_restore(fixture.names, &restore), 0);
    CU_ASSERT_EQUAL(restore.incarnation, expected);
    CU_ASSERT_EQUAL_FATAL(kv_begin(fixture.kv), 0);
    return fixture.names->next - before;
}

static void test_numbers_are_skipped_once_for_each_restore(void)
{
    fixture_start();
    CU_ASSERT_EQUAL(follow_restore(0, 1, 0), 0);
    CU_ASSERT_EQUAL(follow_restore(5, 1, 5), 1000);
    fixture_reopen();
    CU_ASSERT_EQUAL(follow_restore(5, 1, 5), 0);
    CU_ASSERT_EQUAL(follow_restore(0, 1, 5), 0);
    CU_ASSERT_EQUAL(follow_restore(0, 2, 5), 1000);
    CU_ASSERT_EQUAL(follow_restore(6, 2, 6), 1000);
    fixture_stop();
}

static bool reopens_ungranted(void)
{
    bool is_ungranted = false;

    fixture_commit();
    fixture_reopen();
    kv_rollback(fixture.kv);
    CU_ASSERT_EQUAL(names_ungranted_renew(fixture.names, false, &is_ungranted), 0);
    CU_ASSERT_EQUAL_FATAL(kv_begin(fixture.kv), 0);
    return is_ungranted;
}

static void test_an_open_that_does_not_renew_it_voids_the_ungranted_mark(void)
{
    fixture_start();
    CU_ASSERT_FALSE(reopens_ungranted());
    CU_ASSERT_EQUAL(names_ungranted_put(fixture.names, true), 0);
    CU_ASSERT(reopens_ungranted());
    CU_ASSERT(reopens_ungranted());
    fixture_reopen();
    CU_ASSERT_FALSE(reopens_ungranted());
    fixture_stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_other_formats_are_refused),
        UNIT_TEST(test_damaged_counter_is_an_error),
        UNIT_TEST(test_foreign_store_is_refused),
        UNIT_TEST(test_numbers_rise_over_rollback_and_reopening),
        UNIT_TEST(test_a_new_store_begins_at_the_floor_and_never_falls),
        UNIT_TEST(test_wide_numbers_are_kept_apart),
        UNIT_TEST(test_last_number_is_the_last),
        UNIT_TEST(test_numbers_are_new_after_loss_of_power),
        UNIT_TEST(test_numbers_are_skipped_once_for_each_restore),
        UNIT_TEST(test_an_open_that_does_not_renew_it_voids_the_ungranted_mark),
        UNIT_TEST(test_the_stored_counter_is_ahead_and_seldom_written),
        UNIT_TEST(test_create_survives_failures),
    };

    return FIXTURE_MAIN("meta/names_format", tests);
}
