/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Which node the kernel gets for an inode, and how long its record lives.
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

    nodes = nodes_create();
    CU_ASSERT_EQUAL(stat_dir(NAME(TODO, "a")), JOB);
    CU_ASSERT_EQUAL(stat_dir(NAME(TODO, "b")), JOB);
    alias = stat_dir(NAME(DONE, "b"));
    CU_ASSERT_NOT_EQUAL(alias, JOB);
    nodes_put(nodes, JOB, 2);
    CU_ASSERT_EQUAL(stat_dir(NAME(DONE, "b")), alias);
    nodes_put(nodes, alias, 1);
    CU_ASSERT_EQUAL(nodes_ino(nodes, alias), JOB);
    nodes_put(nodes, alias, 1);
    CU_ASSERT(nodes->by_id == NULL && nodes->by_name == NULL);
    nodes_destroy(&nodes);
}

static void test_a_directory_keeps_its_node_in_the_mounts_own_renames(void)
{
    nodes = nodes_create();
    stat_dir(NAME(TODO, "a"));
    nodes_miss(nodes, NAME(TODO, "a")); /* by another thread, meanwhile */
    nodes_rename(nodes, NAME(TODO, "a"), NAME(DONE, "b"), false);
    CU_ASSERT_EQUAL(stat_dir(NAME(DONE, "b")), JOB);
    nodes_rename(nodes, NAME(TODO, "file"), NAME(DONE, "b"), true);
    CU_ASSERT_EQUAL(stat_dir(NAME(TODO, "file")), JOB);
    nodes_remove(nodes, NAME(TODO, "file"));
    CU_ASSERT_NOT_EQUAL(stat_dir(NAME(TODO, "file")), JOB);
    nodes_destroy(&nodes);
}

static void test_the_second_name_of_a_call_gets_an_alias(void)
{
    for (int i = 0; i < 2; i++) {
        enum capstan_type type = i == 0 ? CAPSTAN_FILE : CAPSTAN_DIRECTORY;

        nodes = nodes_create();
        CU_ASSERT_EQUAL(look(THREAD, NAME(TODO, "a"), type), JOB);
        CU_ASSERT_EQUAL(look(THREAD, NAME(TODO, "a"), type), JOB);
        CU_ASSERT_EQUAL(look(THREAD + THREAD_SETS, NAME(TODO, "c"), type), JOB);
        CU_ASSERT_NOT_EQUAL(look(THREAD, NAME(TODO, "b"), type), JOB);
        CU_ASSERT_NOT_EQUAL(look(THREAD, NAME(TODO, "b"), type), JOB);
        nodes_end_lookups(nodes, THREAD);
        CU_ASSERT_EQUAL(look(THREAD, NAME(TODO, "a"), type), JOB);
        nodes_destroy(&nodes);
    }
}

static void test_a_victim_is_expected_but_not_in_the_repeated_call(void)
{
    nodes = nodes_create();
    stat_dir(NAME(TODO, "a"));
    CU_ASSERT_EQUAL(nodes_victim(nodes, THREAD, NAME(TODO, "a")), JOB);
    nodes_refuse(nodes, THREAD);
    CU_ASSERT_EQUAL(nodes_victim(nodes, THREAD, NAME(TODO, "a")), 0);
    CU_ASSERT_EQUAL(nodes_victim(nodes, THREAD, NAME(TODO, "a")), JOB);
    nodes_miss(nodes, NAME(TODO, "a"));
    CU_ASSERT_EQUAL(nodes_victim(nodes, THREAD, NAME(TODO, "a")), 0);
    nodes_destroy(&nodes);
}

static void test_a_lookup_without_memory_leaves_no_record(void)
{
    const struct capstan_stat stat = {.ino = JOB, .type = CAPSTAN_DIRECTORY};
    int rc = -ENOMEM, n;
    uint64_t node;

    nodes = nodes_create();
    for (n = 0; rc == -ENOMEM && n < 10; n++) {
        CU_ASSERT_PTR_NULL(nodes->by_id);
        mem_fault_set(n);
        rc = nodes_get(nodes, THREAD, NAME(TODO, "a"), &stat, &node);
        mem_fault_set(-1);
    }
    CU_ASSERT(rc == 0 && n > 1);
    nodes_destroy(&nodes);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_directory_under_a_new_parent_gets_one_alias),
        UNIT_TEST(test_a_directory_keeps_its_node_in_the_mounts_own_renames),
        UNIT_TEST(test_the_second_name_of_a_call_gets_an_alias),
        UNIT_TEST(test_a_victim_is_expected_but_not_in_the_repeated_call),
        UNIT_TEST(test_a_lookup_without_memory_leaves_no_record),
    };

    return UNIT_MAIN("nodes of a mount", tests);
}
