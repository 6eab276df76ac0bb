/* SPDX-License-Identifier: BSD-3-Clause */
/* What a copy knows of itself and the others after its process has ended, its
 * machine has restarted, or a part of the file is damaged. */
#include "base/unit.h"

#include "server/copies/record/record.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { MACHINE = 7, RESTARTED = 8, LANE = 5 };

static char dir[256];
static struct copy_record record;

static void open_on(uint64_t machine)
{
    CU_ASSERT_EQUAL_FATAL(record_open(&record, dir, NULL, machine), 0);
}

/* A copy that serves, beside another one that lacks an object. */
static void make_record(void)
{
    unit_tempdir_make(dir);
    open_on(MACHINE);
    record.state = (struct copy_state){.id = 21,
                                       .machine = MACHINE,
                                       .is_whole = 1,
                                       .leads = 1,
                                       .view = {.term = 3, .synced = {21}}};
    CU_ASSERT_EQUAL_FATAL(record_keep(&record), 0);
    dirty_map_add(&record.lanes->of[1].missing, LANE);
}

static void damage(off_t offset)
{
    char path[512];
    int fd;

    snprintf(path, sizeof(path), "%s/copies", dir);
    fd = open(path, O_WRONLY);
    CU_ASSERT_FATAL(fd >= 0);
    CU_ASSERT_EQUAL(pwrite(fd, "damaged", 7, offset), 7);
    close(fd);
}

static void test_a_process_that_was_killed_loses_nothing(void)
{
    make_record();
    record_close(&record);
    open_on(MACHINE);
    CU_ASSERT_TRUE(record_is_sound(&record));
    CU_ASSERT_EQUAL(record.state.view.term, 3);
    CU_ASSERT_TRUE(dirty_map_has(&record.lanes->of[1].missing, LANE));
    record_close(&record);
    unit_tempdir_remove(dir);
}

static void test_a_machine_that_restarts_may_have_lost_writes(void)
{
    make_record();
    record_close(&record);
    open_on(RESTARTED);
    CU_ASSERT_FALSE(record_is_sound(&record));
    CU_ASSERT_FALSE(dirty_map_has(&record.lanes->of[1].missing, LANE));
    CU_ASSERT_EQUAL(record.state.id, 21);
    record_close(&record);
    unit_tempdir_remove(dir);
}

static void test_an_orderly_end_outlives_a_restart_once(void)
{
    int fd;

    make_record();
    fd = open(dir, O_RDONLY | O_DIRECTORY);
    record_end(&record, fd);
    close(fd);
    record_close(&record);
    open_on(RESTARTED);
    CU_ASSERT_TRUE(record_is_sound(&record));
    CU_ASSERT_TRUE(dirty_map_has(&record.lanes->of[1].missing, LANE));
    record_close(&record);
    open_on(RESTARTED + 1);
    CU_ASSERT_FALSE(record_is_sound(&record));
    record_close(&record);
    unit_tempdir_remove(dir);
}

static void test_a_torn_slot_leaves_the_state_before(void)
{
    make_record();
    record.state.view.term = 4;
    CU_ASSERT_EQUAL(record_keep(&record), 0);
    record_close(&record);
    damage(sizeof(struct record_slot) + 100);
    open_on(MACHINE);
    CU_ASSERT_EQUAL(record.state.view.term, 3);
    record_close(&record);
    damage(100);
    CU_ASSERT_EQUAL(record_open(&record, dir, NULL, MACHINE), -EINVAL);
    unit_tempdir_remove(dir);
}

static void test_a_device_that_failed_is_not_trusted(void)
{
    make_record();
    record_distrust(&record);
    record_close(&record);
    open_on(MACHINE);
    CU_ASSERT_FALSE(record_has_memory(&record));
    CU_ASSERT_FALSE(record_is_sound(&record));
    CU_ASSERT_FALSE(dirty_map_has(&record.lanes->of[1].missing, LANE));
    CU_ASSERT_EQUAL(record.state.id, 21);
    record_close(&record);
    unit_tempdir_remove(dir);
}

/* As where its file system is shut down: the file gives way under its mapping.
 */
static void test_a_device_that_fails_leaves_the_process(void)
{
    char path[512];

    make_record();
    record.lanes->of[1].id = 22;
    snprintf(path, sizeof(path), "%s/copies", dir);
    CU_ASSERT_EQUAL(truncate(path, 0), 0);
    CU_ASSERT_FALSE(dirty_map_has(&record.lanes->of[1].missing, LANE));
    CU_ASSERT_EQUAL(record.lanes->of[1].id, 0);
    dirty_map_add(&record.lanes->of[1].missing, LANE);
    CU_ASSERT_EQUAL(record_keep(&record), -EIO);
    record_close(&record);
    unit_tempdir_remove(dir);
}

static void test_a_copy_goes_on_alone_if_no_other_may_serve(void)
{
    make_record();
    record_close(&record);
    CU_ASSERT_EQUAL(record_go_alone(dir, MACHINE), 0);
    open_on(MACHINE);
    CU_ASSERT_EQUAL(record.lanes->of[1].id, 0);
    record.state.view.synced[1] = 22;
    CU_ASSERT_EQUAL(record_keep(&record), 0);
    record_close(&record);
    CU_ASSERT_EQUAL(record_go_alone(dir, MACHINE), -EINVAL);
    open_on(MACHINE);
    record.state.view.synced[1] = 0;
    record.state.leads = 0;
    CU_ASSERT_EQUAL(record_keep(&record), 0);
    record_close(&record);
    CU_ASSERT_EQUAL(record_go_alone(dir, MACHINE), -EINVAL);
    unit_tempdir_remove(dir);
}

static void test_a_directory_without_a_record_was_always_alone(void)
{
    unit_tempdir_make(dir);
    CU_ASSERT_FALSE(record_is_there(dir));
    CU_ASSERT_EQUAL(record_go_alone(dir, MACHINE), 0);
    CU_ASSERT_FALSE(record_is_there(dir));
    unit_tempdir_remove(dir);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_process_that_was_killed_loses_nothing),
        UNIT_TEST(test_a_machine_that_restarts_may_have_lost_writes),
        UNIT_TEST(test_an_orderly_end_outlives_a_restart_once),
        UNIT_TEST(test_a_torn_slot_leaves_the_state_before),
        UNIT_TEST(test_a_device_that_failed_is_not_trusted),
        UNIT_TEST(test_a_device_that_fails_leaves_the_process),
        UNIT_TEST(test_a_copy_goes_on_alone_if_no_other_may_serve),
        UNIT_TEST(test_a_directory_without_a_record_was_always_alone),
    };

    return UNIT_MAIN("record", tests);
}
