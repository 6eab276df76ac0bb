/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * No result goes out before the copies have it (the gate, here also with a fault
 * planted into it, which must be found); a copy that was filled under changes
 * holds the same pairs.
 */
#include "tests/server/copies/names_copies_fixture.h"

static void test_copies_equal_their_primary(void)
{
    rng_init(&rng, unit_seed());
    has_threads = driver == &names_threaded;
    for (unsigned round = 0; round < 10; round++) {
        set_up(3);
        work(1000);
        settle();
        check_equal(&copies[0]);
        check_equal(&copies[1]);
        tear_down();
    }
    has_threads = false;
}

static void run_gate(void)
{
    is_kept = true;
    set_up(3);
    while (ndone < 2000) {
        work(1);
        if (rng_chance(&rng, 1))
            join(2, false); /* once more: it counts whenever it is whole */
    }
    settle();
    tear_down();
    is_kept = false;
}

static void test_no_result_passes_the_gate(void)
{
    rng_init(&rng, unit_seed());
    run_gate();
    CU_ASSERT_EQUAL(nmissing[0], 0);
    CU_ASSERT_EQUAL(nmissing[1], 0);
}

static void test_an_open_gate_is_found(void)
{
    rng_init(&rng, unit_seed());
    is_gate_open = true;
    run_gate();
    is_gate_open = false;
    CU_ASSERT(nmissing[0] > 0);
    CU_ASSERT(nmissing[1] > 0);
}

/* Turns enough for all that may end. */
static void wait_in_vain(void)
{
    for (unsigned i = 0; i < 300; i++)
        turn();
}

static void test_a_copy_that_leaves_lets_results_go(void)
{
    rng_init(&rng, unit_seed());
    set_up(3);
    settle();
    copies[1].is_stopped = true;
    submit(1, false);
    submit(1, true);
    while (!copy_has(&copies[0], 1))
        turn();
    wait_in_vain();
    CU_ASSERT_EQUAL(ndone, 0);
    CU_ASSERT(names_log_behind(names_log, 1) > 0);
    leave(1);
    names_exec_poll(names_exec);
    CU_ASSERT_EQUAL(ndone, 2);
    CU_ASSERT_EQUAL(names_log_behind(names_log, 1), 0);
    tear_down();
}

static void wait_for_results(unsigned n)
{
    while (ndone < n)
        turn();
}

/* What the executor says is durable outlives the copy's power. */
static void test_a_sync_counts_at_the_copies(void)
{
    rng_init(&rng, unit_seed());
    for (unsigned round = 0; round < 20; round++) {
        set_up(1);
        submit(1, false);
        submit(2, false)->op.wants_sync = round % 2 == 0;
        wait_for_results(2);
        if (round % 2 != 0) {
            submit(3, true)->op.wants_sync = true;
            wait_for_results(3);
        }
        stop();
        names_apply_close(&copies[0].apply);
        kv_mem_disk_power_loss(copies[0].disk, rng_next(&rng));
        open_copy(&copies[0]);
        CU_ASSERT(copy_has(&copies[0], 1) && copy_has(&copies[0], 2));
        tear_down();
    }
}

/*
 * Fills.
 */

static void restart_copy(struct copy *copy)
{
    names_apply_close(&copy->apply);
    if (rng_chance(&rng, 50))
        kv_mem_disk_power_loss(copy->disk, rng_next(&rng));
    open_copy(copy);
}

/* It leaves in the middle, restarts, and tries whether it is whole. */
static void disturb(unsigned i)
{
    if (rng_chance(&rng, 50)) {
        leave(i);
        work((unsigned)rng_below(&rng, 50));
        if (rng_chance(&rng, 50))
            restart_copy(&copies[i]);
        while (copies[i].is_sent)
            turn();
        join(i, rng_chance(&rng, 30));
    } else if (rng_chance(&rng, 50) && !copies[i].is_answered) {
        restart_copy(&copies[i]); /* the part comes again */
    }
}

static void fill_under_changes(void)
{
    unsigned ndisturbed = 0;

    set_up(1);
    work(3000);
    for (unsigned i = 1; i < NCOPIES; i++) {
        litter(&copies[i]);
        join(i, false);
    }
    while (!names_log_is_whole(names_log, 1) ||
           !names_log_is_whole(names_log, 2)) {
        work(20);
        if (ndisturbed < 10 && rng_chance(&rng, 20) && ++ndisturbed)
            disturb(1 + (unsigned)rng_below(&rng, 2));
    }
    work(100);
    settle();
    for (unsigned i = 0; i < NCOPIES; i++)
        check_equal(&copies[i]);
    tear_down();
}

static void test_a_filled_copy_equals_its_primary(void)
{
    rng_init(&rng, unit_seed());
    for (unsigned round = driver == &names_inline ? 20 : 4; round > 0; round--)
        fill_under_changes();
}

/* Any allocation may fail, on either side. */
static void test_want_of_memory_leaves_no_difference(void)
{
    if (driver != &names_inline)
        return; /* the countdown is for one thread */
    rng_init(&rng, unit_seed());
    may_fail = true;
    for (unsigned round = 0; round < 10; round++) {
        set_up(3);
        for (unsigned i = 0; i < 300; i++) {
            mem_fault_set((int)rng_below(&rng, 400));
            work(5);
            mem_fault_set(-1);
        }
        settle();
        check_equal(&copies[0]);
        check_equal(&copies[1]);
        tear_down();
    }
    may_fail = false;
}

/* One that was away gets what it missed, and stays as good as it was. */
static void test_a_copy_that_comes_back_catches_up(void)
{
    rng_init(&rng, unit_seed());
    set_up(3);
    names_log->keep_max = SIZE_MAX;
    work(500);
    settle();
    for (unsigned round = 0; round < 20; round++) {
        leave(1);
        work(50);
        if (rng_chance(&rng, 30)) {
            while (copies[1].is_sent)
                turn();
            restart_copy(&copies[1]);
        }
        join(1, true);
        while (!is_settled()) {
            turn();
            CU_ASSERT(names_apply_is_whole(copies[1].apply));
        }
        check_equal(&copies[1]);
    }
    tear_down();
}

static void test_a_stalled_fill_holds_no_result(void)
{
    rng_init(&rng, unit_seed());
    set_up(1);
    work(500);
    settle();
    copies[1].is_stopped = true;
    join(1, false);
    ndone = 0;
    submit(1, true);
    submit(2, false);
    submit(3, true)->op.wants_sync = true;
    while (ndone < 3)
        turn();
    CU_ASSERT_FALSE(names_log_is_whole(names_log, 1));
    CU_ASSERT(names_exec_is_idle(names_exec));
    tear_down();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_copies_equal_their_primary),
        UNIT_TEST(test_no_result_passes_the_gate),
        UNIT_TEST(test_an_open_gate_is_found),
        UNIT_TEST(test_a_copy_that_leaves_lets_results_go),
        UNIT_TEST(test_a_sync_counts_at_the_copies),
        UNIT_TEST(test_a_filled_copy_equals_its_primary),
        UNIT_TEST(test_want_of_memory_leaves_no_difference),
        UNIT_TEST(test_a_copy_that_comes_back_catches_up),
        UNIT_TEST(test_a_stalled_fill_holds_no_result),
    };
    int rc;

    driver = &names_inline;
    rc = UNIT_MAIN("names and their copies, inline", tests);
    driver = &names_threaded;
    return UNIT_MAIN("names and their copies, threaded", tests) | rc;
}
