/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a lookup leaves for the question after it. A capstan_opened is a number
 * that counts down when it is freed.
 */
#include "mount/recent.c"

#include "tests/base/unit.h"

#include <stdlib.h>

#define INO 77u
#define THREAD 5
#define CHANGES 3u

static struct recent recent = {.lock = PTHREAD_MUTEX_INITIALIZER};
static struct capstan_stat found;
static struct capstan_opened *opened;
static unsigned nopened;

void capstan_opened_free(struct capstan_opened **opened_p)
{
    nopened -= *opened_p != NULL;
    free(*opened_p);
    *opened_p = NULL;
}

static void look_up(void)
{
    struct capstan_stat stat = {.ino = INO, .size = 9};

    nopened++;
    recent_keep(&recent, THREAD, CHANGES, &stat, malloc(1));
}

static bool is_opened(pid_t thread, uint64_t changes, uint64_t ino)
{
    bool is_there = recent_take(&recent, thread, changes, ino, &found, &opened);

    CU_ASSERT_EQUAL(is_there, opened != NULL);
    capstan_opened_free(&opened);
    return is_there;
}

static void test_it_is_there_once_for_who_looked_it_up(void)
{
    look_up();
    CU_ASSERT_FALSE(is_opened(THREAD + RECENT_SLOTS, CHANGES, INO));
    look_up();
    CU_ASSERT_FALSE(is_opened(THREAD, CHANGES, INO + 1));
    look_up();
    CU_ASSERT_TRUE(is_opened(THREAD, CHANGES, INO));
    CU_ASSERT_EQUAL(found.size, 9);
    CU_ASSERT_FALSE(is_opened(THREAD, CHANGES, INO));
    look_up();
    CU_ASSERT_TRUE(recent_take(&recent, THREAD, CHANGES, INO, &found, NULL));
    CU_ASSERT_FALSE(is_opened(THREAD, CHANGES, INO));
    CU_ASSERT_EQUAL(nopened, 1); /* only the last one is kept */
}

static void test_a_change_or_time_ends_it(void)
{
    struct recent_slot *slot = slot_of(&recent, THREAD);

    look_up();
    CU_ASSERT_FALSE(is_opened(THREAD, CHANGES + 1, INO));
    look_up();
    slot->since_ns -= RECENT_ATTR_NS;
    CU_ASSERT_FALSE(recent_take(&recent, THREAD, CHANGES, INO, &found, NULL));
    look_up();
    slot->since_ns -= RECENT_OPEN_NS;
    CU_ASSERT_FALSE(is_opened(THREAD, CHANGES, INO));
    CU_ASSERT_EQUAL(nopened, 1); /* only the last one is kept */
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_it_is_there_once_for_who_looked_it_up),
        UNIT_TEST(test_a_change_or_time_ends_it),
    };

    return UNIT_MAIN("posix/recent", tests);
}
