/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Which node the kernel gets for an inode, how long its record lives, and which names the
 * kernel may keep.
 */
#include "mount/item_pool.c"
#include "mount/nodes.c"
#include "mount/records.c"

#include "tests/base/unit.h"

#define TODO (ALIAS_END + 1)
#define DONE (ALIAS_END + 2)
#define JOB (ALIAS_END + 3)
#define THREAD 5

#define NAME(parent, text) (&(struct node_name){parent, text})

static struct nodes *nodes;

static void end(void)
{
    while (nodes->by_id != NULL)
        drop(nodes, nodes->by_id);
    free(nodes);
}

static uint64_t look(pid_t thread, const struct node_name *name,
                     enum capstan_type type)
{
    struct capstan_stat stat = {.ino = JOB, .type = type};
    uint64_t node = 0;

    CU_ASSERT_EQUAL(nodes_get(nodes, thread, name, &stat, &node), 0);
    CU_ASSERT_EQUAL(nodes_ino(nodes, node), JOB);
    return node;
}

static uint64_t stat_dir(const struct node_name *name)
{
    uint64_t node = look(THREAD, name, CAPSTAN_DIRECTORY);

    nodes_end_lookups(nodes, THREAD);
    return node;
}

static void test_a_directory_under_a_new_parent_gets_one_alias(void)
{
    uint64_t alias;

    nodes = nodes_create(0);
    CU_ASSERT_EQUAL(stat_dir(NAME(TODO, "a")), JOB);
    CU_ASSERT_EQUAL(stat_dir(NAME(TODO, "b")), JOB);
    alias = stat_dir(NAME(DONE, "b"));
    CU_ASSERT_NOT_EQUAL(alias, JOB);
    nodes_put(nodes, JOB, 2);
    CU_ASSERT_EQUAL(stat_dir(NAME(DONE, "b")), alias);
    nodes_put(nodes, alias, 1);
    CU_ASSERT_EQUAL(nodes_ino(nodes, alias), JOB);
    nodes_put(nodes, alias, 1);
    CU_ASSERT(find(nodes, alias) == NULL && find(nodes, JOB) == NULL &&
              nodes->by_name == NULL);
    end();
}

static void test_a_directory_keeps_its_node_in_the_mounts_own_renames(void)
{
    nodes = nodes_create(0);
    stat_dir(NAME(TODO, "a"));
    nodes_miss(nodes, NAME(TODO, "a")); /* by another thread, meanwhile */
    nodes_rename(nodes, NAME(TODO, "a"), NAME(DONE, "b"), false);
    CU_ASSERT_EQUAL(stat_dir(NAME(DONE, "b")), JOB);
    nodes_rename(nodes, NAME(TODO, "file"), NAME(DONE, "b"), true);
    CU_ASSERT_EQUAL(stat_dir(NAME(TODO, "file")), JOB);
    nodes_remove(nodes, NAME(TODO, "file"));
    CU_ASSERT_NOT_EQUAL(stat_dir(NAME(TODO, "file")), JOB);
    end();
}

static void test_the_second_name_of_a_call_gets_an_alias(void)
{
    for (int i = 0; i < 2; i++) {
        enum capstan_type type = i == 0 ? CAPSTAN_FILE : CAPSTAN_DIRECTORY;

        nodes = nodes_create(0);
        CU_ASSERT_EQUAL(look(THREAD, NAME(TODO, "a"), type), JOB);
        CU_ASSERT_EQUAL(look(THREAD, NAME(TODO, "a"), type), JOB);
        CU_ASSERT_EQUAL(look(THREAD + THREAD_SETS, NAME(TODO, "c"), type), JOB);
        CU_ASSERT_NOT_EQUAL(look(THREAD, NAME(TODO, "b"), type), JOB);
        CU_ASSERT_NOT_EQUAL(look(THREAD, NAME(TODO, "b"), type), JOB);
        nodes_end_lookups(nodes, THREAD);
        CU_ASSERT_EQUAL(look(THREAD, NAME(TODO, "a"), type), JOB);
        end();
    }
}

static void test_a_victim_is_expected_but_not_in_the_repeated_call(void)
{
    nodes = nodes_create(0);
    stat_dir(NAME(TODO, "a"));
    CU_ASSERT_EQUAL(nodes_victim(nodes, THREAD, NAME(TODO, "a")), JOB);
    nodes_refuse(nodes, THREAD);
    CU_ASSERT_EQUAL(nodes_victim(nodes, THREAD, NAME(TODO, "a")), 0);
    CU_ASSERT_EQUAL(nodes_victim(nodes, THREAD, NAME(TODO, "a")), JOB);
    nodes_miss(nodes, NAME(TODO, "a"));
    CU_ASSERT_EQUAL(nodes_victim(nodes, THREAD, NAME(TODO, "a")), 0);
    end();
}

static void test_a_lookup_without_memory_leaves_no_record(void)
{
    const struct capstan_stat stat = {.ino = JOB, .type = CAPSTAN_DIRECTORY};
    int rc = -ENOMEM, n;
    uint64_t node;

    nodes = nodes_create(0);
    for (n = 0; rc == -ENOMEM && n < 10; n++) {
        CU_ASSERT_PTR_NULL(find(nodes, JOB));
        mem_fault_set(n);
        rc = nodes_get(nodes, THREAD, NAME(TODO, "a"), &stat, &node);
        mem_fault_set(-1);
    }
    CU_ASSERT(rc == 0 && n > 1);
    end();
}

/* Look JOB up with a mode. @return the nanoseconds for which names may still be kept. */
static uint64_t see_mode(uint32_t mode, uint32_t uid)
{
    const struct capstan_stat stat = {.ino = JOB,
                                      .type = CAPSTAN_DIRECTORY,
                                      .mode = mode,
                                      .uid = uid,
                                      .nlink = 2};
    uint64_t node;

    CU_ASSERT_EQUAL(nodes_get(nodes, THREAD, NAME(TODO, "a"), &stat, &node), 0);
    return nodes_see(nodes, &stat);
}

static void test_names_are_kept_only_in_known_and_open_directories(void)
{
    static const uint32_t closed[] = {
        0700, 0750, 0754, 0655, 0, 0755 | CAPSTAN_MODE_RESTRICTED};

    nodes = nodes_create(0);
    CU_ASSERT_FALSE(nodes_knows(nodes, JOB) ||
                    nodes_lend(nodes, JOB, 0, KEEP_SEC));
    for (size_t i = 0; i < sizeof(closed) / sizeof(closed[0]); i++) {
        see_mode(closed[i], 0);
        CU_ASSERT(nodes_knows(nodes, JOB) &&
                  !nodes_lend(nodes, JOB, 0, KEEP_SEC));
    }
    see_mode(0711, 0);
    CU_ASSERT_TRUE(nodes_lend(nodes, JOB, 0, KEEP_SEC));
    find(nodes, JOB)->known_ns -= KNOWN_NS;
    CU_ASSERT_FALSE(nodes_knows(nodes, JOB) ||
                    nodes_lend(nodes, JOB, 0, KEEP_SEC));
    end();
}

static void test_a_sole_user_may_keep_names_in_own_directories(void)
{
    nodes = nodes_create(7);
    see_mode(0700, 7);
    CU_ASSERT_TRUE(nodes_lend(nodes, JOB, 0, KEEP_SEC));
    see_mode(0611, 7);
    CU_ASSERT_FALSE(nodes_lend(nodes, JOB, 0, KEEP_SEC));
    see_mode(0770, 8);
    CU_ASSERT_FALSE(nodes_lend(nodes, JOB, 0, KEEP_SEC));
    end();
}

static void test_closing_a_directory_waits_for_the_names_that_it_has_lent(void)
{
    nodes = nodes_create(0);
    see_mode(0755, 0);
    CU_ASSERT_EQUAL(see_mode(0700, 0), 0);
    see_mode(0755, 0);
    CU_ASSERT_TRUE(nodes_lend(nodes, JOB, 0, 1000));
    CU_ASSERT_EQUAL(see_mode(0711, 0), 0);
    CU_ASSERT(see_mode(0700, 0) > 900 * NS_PER_SEC);
    end();
}

/* A user finds a directory of user 7's, with mode 0700, as fs_reply_leased() goes on.
 * @return 'k': its name is kept; 'w': the answer waits; '-': neither. */
static char find_closed(uint32_t uid, uint64_t parent, const char *name,
                        uint64_t ino)
{
    const struct capstan_stat stat = {
        .ino = ino, .type = CAPSTAN_DIRECTORY, .mode = 0700, .uid = 7};
    uint64_t node;

    nodes_end_lookups(nodes, THREAD);
    CU_ASSERT_EQUAL(nodes_get(nodes, THREAD, NAME(parent, name), &stat, &node),
                    0);
    if (nodes_give(nodes, node, uid) > 0)
        return 'w';
    return nodes_lend(nodes, parent, node, 1000) ? 'k' : '-';
}

/* Walk /todo/done/job, below an open root. @return the three answers. */
static const char *walk_closed(uint32_t uid)
{
    static char answers[4];

    nodes_see(nodes, &(struct capstan_stat){.ino = CAPSTAN_ROOT, .mode = 0755});
    answers[0] = find_closed(uid, CAPSTAN_ROOT, "todo", TODO);
    answers[1] = find_closed(uid, TODO, "done", DONE);
    answers[2] = find_closed(uid, DONE, "job", JOB);
    return answers;
}

static void test_a_path_through_closed_directories_costs_one_request(void)
{
    nodes = nodes_create(0);
    CU_ASSERT_STRING_EQUAL(walk_closed(7), "k-k");
    CU_ASSERT_STRING_EQUAL(walk_closed(7), "k-k");
    CU_ASSERT_STRING_EQUAL(walk_closed(0), "kww");
    find(nodes, DONE)->private_ns = 0;
    CU_ASSERT_STRING_EQUAL(walk_closed(7), "k--");
    end();
}

static void test_root_a_successor_and_a_chdir_leave_no_directory_private(void)
{
    for (int i = 0; i < 3; i++) {
        nodes = nodes_create(0);
        if (i == 1)
            nodes_inherit(nodes);
        if (i == 2) {
            walk_closed(7);
            nodes_enter(nodes, JOB);
            find(nodes, DONE)->private_ns = 0;
        }
        CU_ASSERT_STRING_EQUAL(walk_closed(i == 0 ? 0 : 7), "k--");
        end();
    }
}

static void test_a_rename_out_of_or_into_a_private_directory_waits(void)
{
    nodes = nodes_create(0);
    walk_closed(7);
    CU_ASSERT_EQUAL(
        nodes_rename(nodes, NAME(DONE, "job"), NAME(DONE, "b"), false), 0);
    CU_ASSERT(nodes_rename(nodes, NAME(DONE, "b"), NAME(TODO, "b"), false) > 0);
    CU_ASSERT_EQUAL(find(nodes, DONE)->user, 7);
    CU_ASSERT(nodes_rename(nodes, NAME(TODO, "b"), NAME(DONE, "b"), false) > 0);
    CU_ASSERT_EQUAL(find(nodes, DONE)->user, EVERYBODY);
    end();
}

static void test_a_removed_directory_is_stale_and_then_empty(void)
{
    nodes = nodes_create(0);
    for (unsigned i = 0; i < STALE_TIMES; i++)
        CU_ASSERT_TRUE(nodes_is_stale(nodes, 10, JOB));
    CU_ASSERT_FALSE(nodes_is_stale(nodes, 10, JOB));
    CU_ASSERT_TRUE(nodes_is_stale(nodes, 10, JOB)); /* anew */
    CU_ASSERT_TRUE(nodes_is_stale(nodes, 10, TODO));
    CU_ASSERT_TRUE(nodes_is_stale(nodes, 11, JOB));
    end();
}

static void test_a_directory_that_we_removed_is_shown_as_it_was(void)
{
    struct capstan_stat stat = {};
    char name[NAME_MAX + 1];

    nodes = nodes_create(0);
    see_mode(0750, 0);
    nodes_rename(nodes, NAME(TODO, "a"), NAME(DONE, "b"), false);
    CU_ASSERT_EQUAL_FATAL(nodes_name_of(nodes, JOB, name), DONE);
    CU_ASSERT_STRING_EQUAL(name, "b");
    nodes_remove(nodes, NAME(TODO, "b"));
    CU_ASSERT_FALSE(nodes_removed(nodes, JOB, &stat));
    nodes_remove(nodes, NAME(DONE, "b"));
    CU_ASSERT_TRUE(nodes_removed(nodes, JOB, &stat));
    CU_ASSERT(stat.ino == JOB && stat.mode == 0750 && stat.nlink == 0);
    nodes_put(nodes, JOB, 1);
    CU_ASSERT_FALSE(nodes_removed(nodes, JOB, &stat));
    end();
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_directory_under_a_new_parent_gets_one_alias),
        UNIT_TEST(test_a_directory_keeps_its_node_in_the_mounts_own_renames),
        UNIT_TEST(test_the_second_name_of_a_call_gets_an_alias),
        UNIT_TEST(test_a_victim_is_expected_but_not_in_the_repeated_call),
        UNIT_TEST(test_a_lookup_without_memory_leaves_no_record),
        UNIT_TEST(test_names_are_kept_only_in_known_and_open_directories),
        UNIT_TEST(test_a_sole_user_may_keep_names_in_own_directories),
        UNIT_TEST(
            test_closing_a_directory_waits_for_the_names_that_it_has_lent),
        UNIT_TEST(test_a_path_through_closed_directories_costs_one_request),
        UNIT_TEST(test_root_a_successor_and_a_chdir_leave_no_directory_private),
        UNIT_TEST(test_a_rename_out_of_or_into_a_private_directory_waits),
        UNIT_TEST(test_a_removed_directory_is_stale_and_then_empty),
        UNIT_TEST(test_a_directory_that_we_removed_is_shown_as_it_was),
    };

    return UNIT_MAIN("nodes of a mount", tests);
}
