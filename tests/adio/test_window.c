/* SPDX-License-Identifier: BSD-3-Clause */
/* Windows over a link with a rate and a round trip, on a clock of the test's. */
#include "adio/coll/core/window.c"

#include <CUnit/Basic.h>

#define UNIT 60000
#define MOST 64
#define TRANSFERS 2000

struct link {
    double unit_s; /* that a transfer occupies it */
    double round_trip_s;
};

static const struct coll_window_limits usual = {UNIT, 2, MOST, 1, 0};

/* Keep the window full. @return the share of the time that the link was busy. */
static double run(struct coll_window *window, struct link link)
{
    struct coll_stamp starts[MOST];
    double ends_s[MOST] = {0}, now_s = 0, free_s = 0;
    unsigned nstarted = 0;

    for (unsigned nended = 0; nended < TRANSFERS; nended++) {
        for (; nstarted < TRANSFERS &&
               nstarted - nended < coll_window_size(window);
             nstarted++) {
            free_s = (free_s > now_s ? free_s : now_s) + link.unit_s;
            starts[nstarted % MOST] = coll_window_stamp(window, now_s);
            ends_s[nstarted % MOST] = free_s + link.round_trip_s;
        }
        now_s = ends_s[nended % MOST];
        coll_window_measure(window, &starts[nended % MOST], UNIT, now_s);
        CU_ASSERT_FATAL(coll_window_size(window) <= window->limits.most);
    }
    return TRANSFERS * link.unit_s / now_s;
}

static void test_a_window_fills_the_link_and_queues_little(void)
{
    for (int units = 1; units <= 16; units *= 2) {
        struct coll_window window = {0};

        coll_window_open(&window, &usual);
        CU_ASSERT(run(&window, (struct link){5e-6, units * 5e-6}) > 0.95);
        CU_ASSERT(coll_window_size(&window) <= 3 * (unsigned)(units + 1));
    }
}

static void test_a_short_round_trip_keeps_the_least_size(void)
{
    struct coll_window window = {0};

    coll_window_open(&window, &usual);
    CU_ASSERT(run(&window, (struct link){2e-3, 50e-6}) > 0.99);
    CU_ASSERT_EQUAL(coll_window_size(&window), 2);
}

static void test_a_long_round_trip_stops_at_the_most(void)
{
    struct coll_window window = {0};

    coll_window_open(&window, &usual);
    run(&window, (struct link){5e-6, 1});
    CU_ASSERT_EQUAL(coll_window_size(&window), MOST);
}

static void test_a_queue_is_not_taken_for_a_round_trip(void)
{
    struct coll_window_limits limits = usual;
    struct coll_window window = {0};

    limits.longest_s = 150e-6;
    coll_window_open(&window, &limits);
    run(&window, (struct link){2e-3, 10e-3});
    CU_ASSERT_EQUAL(coll_window_size(&window), 2);
}

static void test_a_window_shrinks_when_the_link_slows(void)
{
    struct coll_window window = {0};

    coll_window_open(&window, &usual);
    run(&window, (struct link){5e-6, 50e-6});
    CU_ASSERT(coll_window_size(&window) > 11);
    run(&window, (struct link){500e-6, 50e-6});
    CU_ASSERT_EQUAL(coll_window_size(&window), 2);
}

static void test_the_size_stays_for_transfers_of_the_same_unit(void)
{
    struct coll_window_limits limits = usual;
    struct coll_window window = {0};

    coll_window_open(&window, &limits);
    run(&window, (struct link){5e-6, 50e-6});
    limits.most = 8;
    coll_window_open(&window, &limits);
    CU_ASSERT_EQUAL(coll_window_size(&window), 8);
    limits.unit_bytes *= 2;
    coll_window_open(&window, &limits);
    CU_ASSERT_EQUAL(coll_window_size(&window), 2);
}

static void test_short_transfers_and_a_stopped_clock_tell_nothing(void)
{
    struct coll_window window = {0};
    struct coll_stamp start;

    coll_window_open(&window, &usual);
    start = coll_window_stamp(&window, 1);
    coll_window_measure(&window, &start, UNIT / 2, 1 + 1e-9);
    coll_window_measure(&window, &start, UNIT, 1);
    coll_window_measure(&window, &start, UNIT, 0);
    CU_ASSERT(run(&window, (struct link){5e-6, 50e-6}) > 0.95);
}

int main(void)
{
    unsigned failures;
    CU_pSuite suite;

    if (CU_initialize_registry() != CUE_SUCCESS)
        return 1;
    suite = CU_add_suite("window", NULL, NULL);
#define ADD(test) CU_add_test(suite, #test, test)
    ADD(test_a_window_fills_the_link_and_queues_little);
    ADD(test_a_short_round_trip_keeps_the_least_size);
    ADD(test_a_long_round_trip_stops_at_the_most);
    ADD(test_a_queue_is_not_taken_for_a_round_trip);
    ADD(test_a_window_shrinks_when_the_link_slows);
    ADD(test_the_size_stays_for_transfers_of_the_same_unit);
    ADD(test_short_transfers_and_a_stopped_clock_tell_nothing);
#undef ADD
    CU_basic_set_mode(CU_BRM_VERBOSE);
    CU_basic_run_tests();
    failures = CU_get_number_of_failures();
    CU_cleanup_registry();
    return failures != 0;
}
