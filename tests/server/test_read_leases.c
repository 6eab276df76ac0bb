/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The table of read leases: which changes wait, and who is refused afterwards.
 */
#include "base/unit.h"

#include "server/mounts/read_leases.c"

enum { READER = 1, WRITER = 2, INO = 5, TWIN = INO + READ_LEASE_SLOTS };

static struct read_leases table;
static uint64_t now;

static bool give(uint64_t ino, enum lease_scope scope)
{
    return read_leases_give(&table, ino, scope, READER, now);
}

static bool waits(uint64_t ino, enum lease_scope scope)
{
    return read_leases_await(&table, ino, scope, WRITER, now) > now;
}

static void test_reads_of_two_files_share_a_slot(void)
{
    now += 2 * QUIET_NS;
    CU_ASSERT(give(INO, LEASE_OBJECT));
    CU_ASSERT(!waits(TWIN, LEASE_OBJECT));
    CU_ASSERT(!give(TWIN, LEASE_INODE));
    CU_ASSERT(give(TWIN, LEASE_OBJECT));
    CU_ASSERT(waits(INO, LEASE_OBJECT));
    CU_ASSERT(waits(TWIN, LEASE_OBJECT));
    CU_ASSERT(read_leases_are_awaited(&table, INO, now));
    now += PROTO_LEASE_NS;
    CU_ASSERT(!read_leases_are_awaited(&table, INO, now));
    CU_ASSERT(!waits(INO, LEASE_OBJECT));
}

static void test_only_an_open_covers_the_inode(void)
{
    now += 2 * QUIET_NS;
    CU_ASSERT(give(INO, LEASE_OBJECT));
    CU_ASSERT(!waits(INO, LEASE_INODE));
    CU_ASSERT(give(INO, LEASE_INODE));
    CU_ASSERT(give(TWIN, LEASE_OBJECT));
    CU_ASSERT(waits(INO, LEASE_INODE));
}

static void test_a_wait_stops_no_reading_ahead_of_other_files(void)
{
    now += 2 * QUIET_NS;
    CU_ASSERT(give(INO, LEASE_INODE));
    CU_ASSERT(waits(INO, LEASE_OBJECT));
    now += PROTO_LEASE_NS;
    CU_ASSERT(!give(INO, LEASE_OBJECT));
    CU_ASSERT(!give(INO + 1, LEASE_INODE));
    CU_ASSERT(give(INO + 1, LEASE_OBJECT));
    now += QUIET_NS;
    CU_ASSERT(give(INO, LEASE_INODE));
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_reads_of_two_files_share_a_slot),
        UNIT_TEST(test_only_an_open_covers_the_inode),
        UNIT_TEST(test_a_wait_stops_no_reading_ahead_of_other_files),
    };

    return UNIT_MAIN("read_leases", tests);
}
