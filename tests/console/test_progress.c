/* SPDX-License-Identifier: BSD-3-Clause */
#include "console/progress.c"

#include "tests/base/unit.h"

static uint64_t now_ns;
static char said[4096];

uint64_t tool_now_ns(void)
{
    return now_ns;
}

/* A job of so many steps, as on a terminal. @param noun  NULL: of bytes. */
static void play(const char *noun, unsigned steps, uint64_t step_ns)
{
    FILE *before = stderr;
    struct progress progress;

    memset(said, 0, sizeof(said));
    now_ns = 5000000000u;
    stderr = fmemopen(said, sizeof(said), "w");
    if (noun != NULL)
        progress_start_count(&progress, noun);
    else
        progress_start(&progress, 0);
    progress.is_shown = true;
    for (unsigned i = 0; i < steps; i++) {
        now_ns += step_ns;
        progress_add(&progress, 1);
        if (i == steps / 2)
            progress_clear(&progress);
    }
    progress_stop(&progress);
    fclose(stderr);
    stderr = before;
}

static void test_a_count_is_shown_when_it_takes_long(void)
{
    play("removed", 300, 10000000u);
    CU_ASSERT_PTR_NOT_NULL(strstr(said, "100 removed       100/s"));
    CU_ASSERT_PTR_NULL(strstr(said, " 99 removed"));
    CU_ASSERT_PTR_NOT_NULL(
        strstr(said, "300 removed       100/s  in 3.00 s\033[K\n"));
}

static void test_a_short_job_that_is_counted_says_nothing(void)
{
    play("removed", 99, 10000000u);
    CU_ASSERT_STRING_EQUAL(said, "");
}

static void test_bytes_are_shown_from_the_start(void)
{
    play(NULL, 2, 1000000u);
    CU_ASSERT_PTR_NOT_NULL(strstr(said, "1 B"));
    CU_ASSERT_PTR_NOT_NULL(strstr(said, "2 B"));
}

static void test_a_message_finds_the_line_blank(void)
{
    play("removed", 300, 10000000u);
    CU_ASSERT_PTR_NOT_NULL(strstr(said, "\r\033[K\r"));
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_count_is_shown_when_it_takes_long),
        UNIT_TEST(test_a_short_job_that_is_counted_says_nothing),
        UNIT_TEST(test_bytes_are_shown_from_the_start),
        UNIT_TEST(test_a_message_finds_the_line_blank),
    };

    return UNIT_MAIN("tools/progress", tests);
}
