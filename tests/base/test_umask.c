/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * umask: the mask is found by either way, and stays what it was.
 */
#include "base/umask.c"

#include "tests/base/unit.h"

static const mode_t masks[] = {0, 022, 027, 0777, 007};
#define MASKS (sizeof(masks) / sizeof(masks[0]))

static void test_either_way_finds_the_mask(void)
{
    /* Containers refuse every unshare(2). The mask is then the private one. */
    bool can_unshare = unshare(CLONE_FS) == 0;

    for (size_t i = 0; i < MASKS; i++) {
        umask(masks[i]);
        CU_ASSERT_EQUAL(umask_read(), masks[i]);
        CU_ASSERT_EQUAL(read_in_thread(), can_unshare ? masks[i] : PRIVATE);
        CU_ASSERT_EQUAL(umask(masks[i]), masks[i]);
    }
}

static void test_a_file_without_the_field_is_refused(void)
{
    uint32_t mask = 5;

    CU_ASSERT_EQUAL(read_status("/no/such/place", &mask), -1);
    CU_ASSERT_EQUAL(read_status("/dev/null", &mask), -1);
    CU_ASSERT_EQUAL(read_status("/proc/self/maps", &mask), -1);
    CU_ASSERT_EQUAL(mask, 5);
}

/* A thread may have any name, that of the field too. */
static void test_a_strange_name_is_no_obstacle(void)
{
    umask(026);
    CU_ASSERT_EQUAL(pthread_setname_np(pthread_self(), "\nUmask:\t0777\n\n"),
                    0);
    CU_ASSERT_EQUAL(umask_read(), 026);
    CU_ASSERT_EQUAL(
        pthread_setname_np(pthread_self(), "\n\n\n\n\n\n\n\n\n\n\n\n\n\n\n"),
        0);
    CU_ASSERT_EQUAL(umask_read(), 026);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_either_way_finds_the_mask),
        UNIT_TEST(test_a_file_without_the_field_is_refused),
        UNIT_TEST(test_a_strange_name_is_no_obstacle),
    };

    return UNIT_MAIN("base/umask", tests);
}
