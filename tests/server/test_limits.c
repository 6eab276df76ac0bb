/* SPDX-License-Identifier: BSD-3-Clause */
/* Limits follow from memory, and memory from the control group. */
#define CGROUPS "groups"
#define OWN_CGROUP "own"
#include "base/host_memory.c"
#include "server/limits.c"

#include "tests/base/unit.h"

#include <stdlib.h>
#include <sys/stat.h>

static char tcp[] = "capstan-tcp", verbs[] = "verbs;ofi_rxm";
static struct cluster cluster = {.provider = tcp};

static struct srv_limits derived(uint64_t memory, bool has_users)
{
    struct srv_limits limits = {.queue_depth = 7};

    cluster.auth.kind = has_users ? AUTH_MUNGE : AUTH_NONE;
    srv_limits_derive(&limits, memory, &cluster);
    CU_ASSERT_EQUAL(limits.queue_depth, 7);
    return limits;
}

static void test_limits_grow_with_memory_within_bounds(void)
{
    CU_ASSERT_EQUAL(derived(0, false).sessions_max, 1024);
    CU_ASSERT_EQUAL(derived(0, false).requests_max, 256);
    CU_ASSERT_EQUAL(derived(0, false).names_cache, 16 * MIB);
    CU_ASSERT(derived(512 * MIB, false).sessions_max > 30000);
    CU_ASSERT(derived(1536 * MIB, true).sessions_max > 30000);
    CU_ASSERT_EQUAL(derived(8 * GIB, false).requests_max, 512);
    CU_ASSERT_EQUAL(derived(8 * GIB, false).names_cache, 2 * GIB);
    CU_ASSERT_EQUAL(derived(UINT64_MAX, false).requests_max, 1024);
    CU_ASSERT_EQUAL(derived(UINT64_MAX, false).sessions_max, 1000000);
    CU_ASSERT_EQUAL(derived(0, false).removed_max, 65536);
    CU_ASSERT_EQUAL(derived(4 * GIB, false).removed_max, 1u << 20);
    cluster.rdma_provider = verbs;
    CU_ASSERT_EQUAL(derived(UINT64_MAX, false).buffers, 64);
}

static void put(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");

    CU_ASSERT_PTR_NOT_NULL_FATAL(file);
    fputs(text, file);
    fclose(file);
}

static void test_a_limit_of_a_group_above_counts(void)
{
    static const char *const made[] = {"groups/a/b/memory.max",
                                       "groups/a/memory.max",
                                       "groups/a/b",
                                       "groups/a",
                                       "groups",
                                       "own"};
    char top[] = "/tmp/capstan-limits.XXXXXX";

    CU_ASSERT_FATAL(mkdtemp(top) != NULL && chdir(top) == 0);
    CU_ASSERT(srv_default_memory() > 16 * MIB);
    for (int i = 4; i >= 2; i--)
        CU_ASSERT_EQUAL(mkdir(made[i], 0700), 0);
    put("own", "1:cpu:/\n0::/a/b\n");
    put(made[0], "max\n");
    put(made[1], "67108864\n");
    CU_ASSERT_EQUAL(srv_default_memory(), 16 * MIB);
    put("groups/a/memory.current", "50331648\n");
    CU_ASSERT_EQUAL(host_memory_left(), 16 * MIB);
    CU_ASSERT_EQUAL(remove("groups/a/memory.current"), 0);
    for (size_t i = 0; i < sizeof(made) / sizeof(made[0]); i++)
        CU_ASSERT_EQUAL(remove(made[i]), 0);
    CU_ASSERT_EQUAL(rmdir(top), 0);
}

/* As Slurm has it: the job's group has the limit, and its tasks' have none. */
static void test_a_limit_of_a_job_counts_in_version_1(void)
{
    static const char *const made[] = {
        "groups/memory/job/task/memory.limit_in_bytes",
        "groups/memory/job/memory.limit_in_bytes",
        "groups/memory/job/task",
        "groups/memory/job",
        "groups/memory",
        "groups",
        "own"};
    char top[] = "/tmp/capstan-limits.XXXXXX";

    CU_ASSERT_FATAL(mkdtemp(top) != NULL && chdir(top) == 0);
    for (int i = 5; i >= 2; i--)
        CU_ASSERT_EQUAL(mkdir(made[i], 0700), 0);
    put("own", "11:memory:/job/task\n3:cpu,cpuacct:/other\n0::/\n");
    put(made[0], "9223372036854771712\n");
    put(made[1], "134217728\n");
    CU_ASSERT_EQUAL(srv_default_memory(), 32 * MIB);
    for (size_t i = 0; i < sizeof(made) / sizeof(made[0]); i++)
        CU_ASSERT_EQUAL(remove(made[i]), 0);
    CU_ASSERT_EQUAL(rmdir(top), 0);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_limits_grow_with_memory_within_bounds),
        UNIT_TEST(test_a_limit_of_a_group_above_counts),
        UNIT_TEST(test_a_limit_of_a_job_counts_in_version_1),
    };

    return UNIT_MAIN("limits", tests);
}
