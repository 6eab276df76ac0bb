/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * copy: every byte, and none beside them, whatever the alignment and length.
 */
#include "base/copy.c"

#include "tests/base/unit.h"

#define ROOM (3 * 4096)

static bool is_only(const char *bytes, size_t n, char value)
{
    for (size_t i = 0; i < n; i++)
        if (bytes[i] != value)
            return false;
    return true;
}

static void check(void (*copy)(void *, const void *, size_t))
{
    static const size_t lengths[] = {0,  1,   15,   63,   64,   65,
                                     96, 127, 4095, 4096, 4097, 2 * 4096 + 33};
    static alignas(4096) char from[ROOM], to[ROOM];

    for (size_t i = 0; i < ROOM; i++)
        from[i] = (char)(i * 7 + i / 256);
    for (size_t n = 0; n < sizeof(lengths) / sizeof(*lengths); n++)
        for (size_t at = 0; at < 130; at++) {
            size_t source = (at * 5) % 131, length = lengths[n];

            memset(to, 'x', ROOM);
            copy(to + at, from + source, length);
            CU_ASSERT(memcmp(to + at, from + source, length) == 0);
            CU_ASSERT(is_only(to, at, 'x'));
            CU_ASSERT(is_only(to + at + length, ROOM - at - length, 'x'));
        }
}

static void test_copies_what_it_was_given(void)
{
    check(copy_by_lines);
    check(copy_bytes);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_copies_what_it_was_given),
    };

    return UNIT_MAIN("base/copy", tests);
}
