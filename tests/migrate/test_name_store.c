/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * migrate/name_store: stores of every format rise to the floor, also if the disk
 * fails or loses power at any step. tests/released has real stores and kills.
 */
#include "migrate/name_store.c"

#include "meta/names_ec.h"
#include "tests/meta/names_fixture.h"

#include <string.h>

/* More than one transaction of the conversion takes. */
constexpr unsigned NAMES = 700;

/* Format 1 has entry and inode in one record. */
static void put_old(uint64_t parent, unsigned number, unsigned char type)
{
    unsigned char record[] = {1, 0, 0, 0, 0xa4, 1, 0, 0, 1, 0, 0, 0, 2, 0, 0,
                              0, 0, 0, 0, 0,    0, 0, 7, 0, 3, 0, 0, 0, 0, 0,
                              0, 0, 4, 0, 0,    0, 0, 0, 0, 0, 5, 0, 0, 0, 0,
                              0, 0, 0, 0, 0,    1, 0, 1, 0, 1, 0, 0, 0, 7, 0};
    char text[16] = "";
    struct name name = name_of(parent, text);
    struct names_key key;

    name.len = (size_t)sprintf(text, "n%u", number);
    key = names_key_name(NAMES_ENTRY, &name);
    record[1] = type;
    record[16] = (unsigned char)number;
    record[17] = (unsigned char)(number >> 8);
    if (type == INODE_DIR)
        memset(record + 48, 0, 10);
    fixture_damage(&key, record, type == INODE_DIR ? 58 : 60);
}

static struct name nth_name(unsigned number, char text[16])
{
    snprintf(text, 16, "n%u", number);
    return name_of(5, text);
}

/* Leave a store of this format, durable, with no transaction open. */
static void store_as(uint32_t format)
{
    struct names_key key = names_key_kind(NAMES_FORMAT);
    unsigned char value[6];
    char text[16];

    fixture_start();
    for (unsigned i = 1; i <= NAMES; i++) {
        struct inode inode = i % 10 == 0 ? new_dir() : new_file();
        struct name name = nth_name(i, text);

        inode.mtime_ns = 4;
        if (format == NAMES_FORMAT_FIRST)
            put_old(5, i, inode.type);
        else
            CU_ASSERT_EQUAL(names_insert(fixture.names, &name, &inode), 0);
    }
    size_t length = names_format_encode(format, FIXTURE_TARGET, value);

    fixture_damage(&key, value, length);
    CU_ASSERT_EQUAL_FATAL(kv_commit(fixture.kv, true), 0);
}

/* As a server's start. */
static int start(void)
{
    struct members members;
    int rc;

    members_set(&members, 0xc1, (uint16_t[]){FIXTURE_TARGET}, 1);
    names_destroy(&fixture.names);
    rc = names_create(fixture.kv, FIXTURE_TARGET, &fixture.names);
    return rc == 0 ? migrate_names(fixture.names, &members, false) : rc;
}

static void lose_power(uint64_t seed)
{
    names_destroy(&fixture.names);
    kv_close(fixture.kv);
    if (fixture.driver == &kv_mem)
        kv_mem_disk_power_loss(fixture.config.disk, seed);
    CU_ASSERT_EQUAL_FATAL(kv_open(fixture.driver, &fixture.config, &fixture.kv),
                          0);
}

/* The store has risen durably, and has all its names. */
static void check_and_stop(void)
{
    struct names_dir_state state;
    struct inode inode;
    char text[16];

    lose_power(unit_seed());
    CU_ASSERT_EQUAL_FATAL(
        names_create(fixture.kv, FIXTURE_TARGET, &fixture.names), 0);
    CU_ASSERT_EQUAL(fixture.names->format, 7);
    CU_ASSERT_EQUAL_FATAL(kv_begin(fixture.kv), 0);
    for (unsigned i = 1; i <= NAMES; i++) {
        struct name name = nth_name(i, text);

        CU_ASSERT_EQUAL_FATAL(names_lookup(fixture.names, &name, &inode), 0);
        CU_ASSERT_EQUAL(inode.ino, ino_make(FIXTURE_TARGET, i));
        CU_ASSERT_EQUAL(inode.mtime_ns, 4);
        CU_ASSERT_EQUAL(inode.parent, i % 10 == 0 ? 5 : 0);
    }
    CU_ASSERT_EQUAL(names_dir_get(fixture.names, 5, &state), 0);
    CU_ASSERT_EQUAL(state.entries, NAMES);
    CU_ASSERT_EQUAL(state.subdirs, NAMES / 10);
    fixture_stop();
}

static void test_every_format_rises_to_the_floor(void)
{
    for (uint32_t format = NAMES_FORMAT_FIRST; format <= 7; format++) {
        store_as(format);
        CU_ASSERT_EQUAL(start(), 0);
        check_and_stop();
    }
}

/* The disk fails at its first, second, ... step, and then loses power. */
static void test_a_migration_that_ends_at_any_step_goes_on(void)
{
    if (fixture.driver != &kv_mem)
        return; /* its faults are of kv_mem's making */
    for (uint32_t format = NAMES_FORMAT_FIRST; format < 7; format++) {
        unsigned step = 0;

        for (int rc = -EIO; rc != 0; step++) {
            CU_ASSERT_FATAL(step < 10000);
            store_as(format);
            kv_mem_disk_fault(fixture.config.disk, (int)step, EIO);
            rc = start();
            kv_mem_disk_fault(fixture.config.disk, -1, 0);
            lose_power(unit_seed() + step);
            CU_ASSERT_EQUAL(start(), 0);
            check_and_stop();
        }
        CU_ASSERT(step > 2);
    }
}

/* Store a record of a coded file as it was written for a reader without slices. */
static void put_ec(uint64_t ino, struct ec_record *record, uint8_t order,
                   uint8_t flags, enum ec_priority priority)
{
    struct names_key key = names_key_number(NAMES_EC, ino);
    struct names_key job =
        names_key_numbers(NAMES_EC_JOB, (uint64_t)priority << 62, ino);
    uint8_t value[EC_RECORD_MAX];
    uint32_t len = ec_record_encode(record, value);

    value[len - 27] = order;
    value[len - 26] = flags;
    fixture_damage(&key, value, len);
    fixture_damage(&job, "", 0);
}

static void test_stored_jobs_for_readers_without_slices_go_on(void)
{
    struct ec_record record = {.layout = {.data_count = 2, .stripe_size = 4096},
                               .lost = 1};
    uint64_t ino;

    fixture_start();
    for (uint16_t i = 0; i < 4; i++)
        record.layout.slices[i] = (struct ec_slice){100u + i, 0, 1000 + i};
    put_ec(1, &record, EC_ORDER_NONE, 1, EC_PRIORITY_FIRST);
    put_ec(2, &(struct ec_record){}, 3, 0, EC_PRIORITY_ORDER);
    for (uint64_t wanted = 1; wanted <= 2; wanted++) {
        CU_ASSERT_EQUAL(names_ec_next(fixture.names, EC_PRIORITIES, 1, &ino),
                        0);
        CU_ASSERT_EQUAL(ino, wanted);
        CU_ASSERT_EQUAL(names_ec_get(fixture.names, ino, &record), 0);
        CU_ASSERT_EQUAL(ec_job_of(&record),
                        wanted == 1 ? EC_JOB_REPLACE : EC_JOB_ENCODE);
        CU_ASSERT_EQUAL(names_ec_drop(fixture.names, ino), 0);
    }
    CU_ASSERT_EQUAL(names_ec_look(fixture.names, EC_PRIORITIES, 1), -ENOENT);
    fixture_stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_every_format_rises_to_the_floor),
        UNIT_TEST(test_a_migration_that_ends_at_any_step_goes_on),
        UNIT_TEST(test_stored_jobs_for_readers_without_slices_go_on),
    };

    return FIXTURE_MAIN("migrate/name_store", tests);
}
