/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * names_members: a store knows the targets of its cluster; one of an earlier
 * version is judged by what it keeps.
 */
#include "meta/names_members.c"

#include "migrate/name_store.h"
#include "tests/meta/names_fixture.h"

static const uint16_t ids[] = {7, 8, 9};

/* Ask in a transaction of its own, as a server does when it starts. */
static int check_with(const uint16_t *targets, unsigned n, bool keeps_root,
                      struct names_standing *standing_out)
{
    struct members members;
    int rc;

    members_set(&members, 0xc1, targets, n);
    CU_ASSERT_EQUAL(kv_commit(fixture.kv, false), 0);
    rc = migrate_names(fixture.names, &members, keeps_root);
    if (rc == 0)
        rc = names_members_check(fixture.names, &members, standing_out);
    CU_ASSERT_EQUAL_FATAL(kv_begin(fixture.kv), 0);
    return rc;
}

/* As an earlier version leaves it. */
static void forget_list(void)
{
    struct names_key key = names_key_kind(NAMES_MEMBERS);

    CU_ASSERT_EQUAL(kv_del(fixture.kv, key.bytes, key.len), 0);
}

static void test_a_new_store_keeps_its_first_list(void)
{
    struct names_standing standing = {true, true, true, 1, 0};

    fixture_start();
    CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), 0);
    CU_ASSERT(!standing.is_older && !standing.lacks_members);
    fixture_reopen();
    CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), 0);
    CU_ASSERT_EQUAL(check_with(ids, 2, false, &standing), -ERR_CLUSTER);
    CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), 0);
    fixture_stop();
}

static int check_ranges(const struct members_range *ranges, unsigned count)
{
    static const uint16_t all[] = {7, 8, 9, 12, 13};
    struct names_standing standing;
    struct members members;
    unsigned n = 0;
    int rc;

    while (n < 5 && all[n] <= ranges[count - 1].last)
        n++;
    members_set(&members, 0xc1, all, n);
    members_set_ranges(&members, ranges, count);
    CU_ASSERT_EQUAL(kv_commit(fixture.kv, false), 0);
    rc = names_members_check(fixture.names, &members, &standing);
    CU_ASSERT_EQUAL_FATAL(kv_begin(fixture.kv), 0);
    return rc;
}

static unsigned generation_issued(void)
{
    uint64_t ino = 0;

    CU_ASSERT_EQUAL(names_issue(fixture.names, &ino), 0);
    return ino_generation(ino);
}

static void test_a_store_follows_its_own_generations_alone(void)
{
    static const struct members_range ours[] = {{7, 9}, {7, 12}, {13, 13}};
    static const struct members_range other_start[] = {{7, 8}, {7, 12}};
    static const struct members_range other_past[] = {
        {7, 9}, {12, 12}, {7, 13}};

    fixture_start();
    CU_ASSERT_EQUAL(check_ranges(ours, 1), 0);
    CU_ASSERT_EQUAL(check_ranges(other_start, 2), -ERR_CLUSTER);
    CU_ASSERT_EQUAL(generation_issued(), 0);
    CU_ASSERT_EQUAL(check_ranges(ours, 2), 0);
    CU_ASSERT_EQUAL(generation_issued(), 1);
    fixture_reopen();
    CU_ASSERT_EQUAL(check_ranges(ours, 1), -ERR_CLUSTER);
    CU_ASSERT_EQUAL(check_ranges(other_past, 2), -ERR_CLUSTER);
    CU_ASSERT_EQUAL(check_ranges(other_past, 3), -ERR_CLUSTER);
    CU_ASSERT_EQUAL(generation_issued(), 1);
    CU_ASSERT_EQUAL(check_ranges(ours, 3), 0);
    CU_ASSERT_EQUAL(generation_issued(), 2);
    fixture_stop();
}

static void test_a_counter_beyond_its_generation_refuses_growth(void)
{
    static const struct members_range ours[] = {{7, 9}, {7, 12}};

    fixture_start();
    CU_ASSERT_EQUAL(check_ranges(ours, 1), 0);
    CU_ASSERT_EQUAL(kv_commit(fixture.kv, false), 0);
    CU_ASSERT_EQUAL(names_skip_numbers(fixture.names, 1u << 20), 0);
    CU_ASSERT_EQUAL_FATAL(kv_begin(fixture.kv), 0);
    CU_ASSERT_EQUAL(check_ranges(ours, 2), -ERR_CLUSTER);
    CU_ASSERT_EQUAL(check_ranges(ours, 1), 0);
    fixture_stop();
}

static void test_an_older_store_is_told_apart(void)
{
    struct names_standing standing = {0};
    struct members members;

    fixture_start();
    forget_list();
    CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), 0);
    CU_ASSERT(standing.is_older && standing.lacks_members);
    CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), 0);
    CU_ASSERT(standing.lacks_members); /* to ask keeps nothing */
    members_set(&members, 0xc1, ids, 3);
    CU_ASSERT_EQUAL(names_members_put(fixture.names, &members, true), 0);
    CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), 0);
    CU_ASSERT(standing.is_older && !standing.lacks_members);
    CU_ASSERT_EQUAL(check_with(ids, 1, false, &standing), -ERR_CLUSTER);
    fixture_stop();
}

/* Each record that names target 9 in another way refuses a list without it. */
static void test_an_older_store_refuses_a_list_that_is_too_short(void)
{
    struct names_standing standing;
    struct name in_stranger = name_of(ino_make(9, 5), "a");
    struct name name = name_of(INO_ROOT, "b");
    struct inode inode = new_file();

    for (unsigned i = 0; i < 3; i++) {
        fixture_start();
        forget_list();
        if (i == 0) {
            CU_ASSERT_EQUAL(names_entry_put(fixture.names, &name,
                                            ino_make(9, 5), INODE_FILE),
                            0);
        } else if (i == 1) {
            CU_ASSERT_EQUAL(names_insert(fixture.names, &in_stranger, &inode),
                            0);
        } else {
            inode = new_file();
            inode.layout.width = 2;
            inode.layout.targets[0] = 7;
            inode.layout.targets[1] = 9;
            CU_ASSERT_EQUAL(names_insert(fixture.names, &name, &inode), 0);
        }
        CU_ASSERT_EQUAL(check_with(ids, 2, false, &standing), -ERR_CLUSTER);
        CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), 0);
        fixture_stop();
    }
}

static void test_the_root_shows_which_target_was_the_first(void)
{
    struct names_standing standing;
    struct inode root = {.mode = 0755};

    fixture_start();
    forget_list();
    CU_ASSERT_EQUAL(check_with(ids, 3, true, &standing), -ERR_CLUSTER);
    CU_ASSERT_EQUAL(kv_commit(fixture.kv, false), 0);
    CU_ASSERT_EQUAL(names_root(fixture.names, &root), 0);
    CU_ASSERT_EQUAL_FATAL(kv_begin(fixture.kv), 0);
    CU_ASSERT_EQUAL(check_with(ids, 3, true, &standing), 0);
    CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), -ERR_CLUSTER);
    fixture_stop();
}

static void test_a_damaged_list_is_an_error(void)
{
    struct names_key key = names_key_kind(NAMES_MEMBERS);
    struct names_standing standing;

    fixture_start();
    fixture_damage(&key, "\1\0\0\0", 4);
    CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), -EIO);
    fixture_damage(&key, "\2\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\1", 17);
    CU_ASSERT_EQUAL(check_with(ids, 3, false, &standing), -EIO);
    fixture_stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_new_store_keeps_its_first_list),
        UNIT_TEST(test_a_store_follows_its_own_generations_alone),
        UNIT_TEST(test_a_counter_beyond_its_generation_refuses_growth),
        UNIT_TEST(test_an_older_store_is_told_apart),
        UNIT_TEST(test_an_older_store_refuses_a_list_that_is_too_short),
        UNIT_TEST(test_the_root_shows_which_target_was_the_first),
        UNIT_TEST(test_a_damaged_list_is_an_error),
    };

    return FIXTURE_MAIN("meta/names_members", tests);
}
