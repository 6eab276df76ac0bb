/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * job_id: all ranks of a launch on several hosts have one job, and Slurm's wins.
 */
#include "base/job_id.c"

#include "tests/base/unit.h"

#define JOB(...) job_of((const char *[]){__VA_ARGS__, NULL})
#define MPI(local) "OMPI_COMM_WORLD_SIZE=7", "OMPI_COMM_WORLD_LOCAL_SIZE=" local
#define TORCH "WORLD_SIZE=16", "LOCAL_WORLD_SIZE=8"

static uint32_t job_of(const char *const *entries)
{
    struct job_id_scan scan = {0};

    while (*entries != NULL)
        job_id_add(&scan, *entries++);
    return job_id_result(&scan);
}

static void test_the_hosts_of_a_launch_agree(void)
{
    uint32_t mpi = JOB(MPI("4"), "PMIX_NAMESPACE=77", "PMIX_RANK=0");
    uint32_t torch = JOB(TORCH, "MASTER_ADDR=a", "MASTER_PORT=1");

    CU_ASSERT_TRUE(job_id_is_launch(mpi) && job_id_is_launch(torch));
    CU_ASSERT_EQUAL(JOB("PMIX_RANK=5", "PMIX_NAMESPACE=77", MPI("3")), mpi);
    CU_ASSERT_NOT_EQUAL(JOB(MPI("4"), "PMIX_NAMESPACE=78"), mpi);
    CU_ASSERT_EQUAL(JOB("MASTER_PORT=1", "MASTER_ADDR=a", TORCH), torch);
    CU_ASSERT_NOT_EQUAL(JOB(TORCH, "MASTER_ADDR=a", "MASTER_PORT=2"), torch);
}

static void test_one_host_has_no_launch(void)
{
    CU_ASSERT_EQUAL(JOB(MPI("7"), "PMIX_NAMESPACE=77"), 0);
    CU_ASSERT_EQUAL(JOB("PMIX_NAMESPACE=77"), 0);
    CU_ASSERT_EQUAL(JOB("WORLD_SIZE=2", "MASTER_ADDR=a"), 0);
    CU_ASSERT_EQUAL(JOB(TORCH, "", "MASTER_ADDRESS=a"), 0);
}

static void test_slurm_comes_first(void)
{
    CU_ASSERT_EQUAL(JOB(TORCH, "MASTER_ADDR=a", "SLURM_JOB_ID=12"), 12);
    CU_ASSERT_EQUAL(JOB("SLURM_JOB_ID=12x"), 0);
    setenv("SLURM_JOB_ID", "34", 1);
    CU_ASSERT_EQUAL(job_id_self(), 34);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_the_hosts_of_a_launch_agree),
        UNIT_TEST(test_one_host_has_no_launch),
        UNIT_TEST(test_slurm_comes_first),
    };

    return UNIT_MAIN("base/job_id", tests);
}
