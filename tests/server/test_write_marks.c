/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/data/write_marks.c"

#include "tests/base/unit.h"

#define SIZE 200

static bool covers(const struct write_mark *mark, uint64_t offset)
{
    for (unsigned i = 0; i < mark->count; i++)
        if (mark->ranges[i].begin <= offset && offset < mark->ranges[i].end)
            return true;
    return false;
}

/* The oracle is a flag for each byte. */
static void test_ranges_cover_all_writes_and_begin_at_the_lowest(void)
{
    struct write_marks marks = {0};
    struct rng rng;

    rng_init(&rng, 1);
    for (uint64_t ino = 1; ino <= 300; ino++) {
        bool is_written[SIZE + 10] = {false};
        uint64_t lowest = UINT64_MAX;

        write_marks_set(&marks, ino, 7);
        for (unsigned i = 0; i < 20; i++) {
            uint64_t begin = rng_below(&rng, SIZE);
            uint64_t end = begin + 1 + rng_below(&rng, 9);
            const struct write_mark *mark = write_marks_find(&marks, ino, 7);
            bool is_covered = true;

            write_marks_note(&marks, ino, begin, end);
            memset(is_written + begin, true, end - begin);
            lowest = begin < lowest ? begin : lowest;
            for (uint64_t at = 0; at < sizeof(is_written); at++)
                is_covered &= !is_written[at] || covers(mark, at);
            CU_ASSERT(is_covered && mark->count <= WRITE_MARK_RANGES);
            CU_ASSERT_EQUAL(mark->ranges[0].begin, lowest);
        }
    }
    write_marks_fini(&marks);
}

static void test_a_header_and_appends_leave_the_middle_out(void)
{
    struct write_marks marks = {0};
    const struct write_mark *mark;

    write_marks_set(&marks, 5, 1);
    for (uint64_t at = 1000; at < 2000; at += 10) {
        write_marks_note(&marks, 5, at, at + 10);
        write_marks_note(&marks, 5, 0, 8);
    }
    write_marks_set(&marks, 5, 1); /* as a request that is sent again */
    mark = write_marks_find(&marks, 5, 1);
    CU_ASSERT(mark->count == 2 && mark->ranges[0].end == 8 &&
              mark->ranges[1].begin == 1000);
    write_marks_fini(&marks);
}

static void test_the_least_recently_used_mark_is_forgotten(void)
{
    struct write_marks marks = {0};

    CU_ASSERT_PTR_NULL(write_marks_find(&marks, 5, 1));
    for (uint64_t id = 1; id <= WAYS + 1; id++) {
        write_marks_set(&marks, 5, id);
        CU_ASSERT_PTR_NOT_NULL(write_marks_find(&marks, 5, 1));
    }
    CU_ASSERT_PTR_NULL(write_marks_find(&marks, 5, 2));
    write_marks_fini(&marks);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_ranges_cover_all_writes_and_begin_at_the_lowest),
        UNIT_TEST(test_a_header_and_appends_leave_the_middle_out),
        UNIT_TEST(test_the_least_recently_used_mark_is_forgotten),
    };

    return UNIT_MAIN("write marks", tests);
}
