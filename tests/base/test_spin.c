/* SPDX-License-Identifier: BSD-3-Clause */
#include <sched.h>
#include <time.h>

/* A simulated scheduler and clock. */
#define sched_yield simulated_yield
#define nanosleep simulated_sleep
#define clock_real simulated_clock
#define clock_getres simulated_resolution
static int simulated_resolution(clockid_t clock, struct timespec *tick);
static int simulated_yield(void);
static int simulated_sleep(const struct timespec *time, struct timespec *left);

#include "base/spin.c"

#include "tests/base/unit.h"

constexpr uint64_t SLICE_NS = 4 * NS_PER_MS;

static uint64_t now_ns = NS_PER_SEC;
static uint64_t yield_ns; /* how long the next yields take */
static uint64_t yielded_ns, slept_ns;
static uint64_t tick_ns = SLICE_NS;

static int simulated_resolution(clockid_t clock, struct timespec *tick)
{
    *tick = clock_timespec(tick_ns);
    return 0;
}

static uint64_t read_clock(const struct clock *clock)
{
    return now_ns;
}

const struct clock *simulated_clock(void)
{
    static const struct clock clock = {read_clock, read_clock};

    return &clock;
}

static int simulated_yield(void)
{
    now_ns += yield_ns;
    yielded_ns += yield_ns;
    return 0;
}

static int simulated_sleep(const struct timespec *time, struct timespec *left)
{
    now_ns += (uint64_t)time->tv_nsec;
    slept_ns += (uint64_t)time->tv_nsec;
    return 0;
}

/* Wait for so long, on a CPU where each yield takes `each_ns`. */
static void wait_for(uint64_t for_ns, uint64_t each_ns)
{
    yield_ns = each_ns;
    yielded_ns = slept_ns = 0;
    for (uint64_t until_ns = now_ns + for_ns; now_ns < until_ns;)
        spin_relax();
}

static void test_a_free_cpu_is_never_crowded(void)
{
    wait_for(2 * NS_PER_SEC, 10 * NS_PER_US);
    wait_for(NS_PER_SEC,
             300 * NS_PER_US); /* a server on the same CPU answers */
    CU_ASSERT_EQUAL(slept_ns, 0);
    CU_ASSERT_FALSE(spin_is_crowded());
}

static void test_a_lost_slice_ends_yields(void)
{
    wait_for(1, SLICE_NS);
    CU_ASSERT_TRUE(spin_is_crowded());
    CU_ASSERT_FALSE(spin_yield());
    CU_ASSERT_EQUAL(yielded_ns, SLICE_NS);
}

static void test_only_a_tick_is_a_lost_slice(void)
{
    wait_for(2 * NS_PER_SEC, 10 * NS_PER_US);
    wait_for(NS_PER_SEC, NS_PER_MS); /* eight ranks poll on this CPU */
    CU_ASSERT_EQUAL(slept_ns, 0);
    tick_ns = NS_PER_MS;
    wait_for(1, NS_PER_MS);
    CU_ASSERT_TRUE(spin_is_crowded());
    tick_ns = SLICE_NS;
}

static void test_a_computing_neighbour_costs_little(void)
{
    wait_for(10 * NS_PER_SEC, SLICE_NS);
    CU_ASSERT(yielded_ns > 0);
    CU_ASSERT(yielded_ns < slept_ns / 50);
}

/* A scheduler may let the thread go on a few times before it takes a slice. */
static void test_a_few_short_yields_prove_nothing(void)
{
    uint64_t began_ns = now_ns, lost_ns = 0;

    while (now_ns < began_ns + 10 * NS_PER_SEC) {
        for (unsigned i = 0; i < 4; i++) {
            yield_ns = i == 3 ? SLICE_NS : NS_PER_US;
            while (!spin_yield())
                now_ns += 100 * NS_PER_US;
            lost_ns += yield_ns;
        }
    }
    CU_ASSERT(lost_ns < (now_ns - began_ns) / 50);
}

static void test_yields_return_when_the_cpu_is_free(void)
{
    wait_for(NS_PER_SEC, SLICE_NS);
    wait_for(NS_PER_SEC, 10 * NS_PER_US);
    CU_ASSERT(slept_ns <= 65 * SLICE_NS);
    wait_for(1, SLICE_NS); /* one burst of a neighbour */
    wait_for(NS_PER_SEC, 10 * NS_PER_US);
    CU_ASSERT(slept_ns <= 5 * SLICE_NS);
}

static void test_a_stopped_process_soon_yields_again(void)
{
    wait_for(1, 3600 * NS_PER_SEC);
    wait_for(5 * NS_PER_SEC, 10 * NS_PER_US);
    CU_ASSERT(slept_ns <= NS_PER_SEC);
}

/* Waits of which every n-th is short enough for a spin; n = 0: none is. */
static unsigned count_spins(struct spin *spin, unsigned waits, unsigned n)
{
    unsigned spins = 0;

    for (unsigned i = 0; i < waits; i++) {
        if (!spin_begin(spin))
            continue;
        spins++;
        spin_end(spin, n != 0 && i % n == 0);
    }
    return spins;
}

static void test_spins_that_catch_go_on(void)
{
    struct spin spin = {0};

    CU_ASSERT_EQUAL(count_spins(&spin, 10000, 1), 10000);
    CU_ASSERT_EQUAL(count_spins(&spin, 10000, 3), 10000);
}

static void test_spins_that_never_catch_nearly_end(void)
{
    struct spin spin = {0};

    CU_ASSERT(count_spins(&spin, 10000, 0) <=
              SPIN_TRUST_MAX + 10000 / SPIN_TRY_EVERY);
    CU_ASSERT(count_spins(&spin, 10000, 0) > 0);
}

static void test_waits_that_become_short_are_noticed(void)
{
    struct spin spin = {0};

    count_spins(&spin, 1000, 0);
    CU_ASSERT_FALSE(spin_begin(&spin));
    CU_ASSERT(count_spins(&spin, 1000, 1) >= 1000 - SPIN_TRY_EVERY);
}

static void test_a_rare_catch_does_not_pay(void)
{
    struct spin spin = {0};

    CU_ASSERT(count_spins(&spin, 10000, 32) < 10000 / 4);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_spins_that_catch_go_on),
        UNIT_TEST(test_spins_that_never_catch_nearly_end),
        UNIT_TEST(test_waits_that_become_short_are_noticed),
        UNIT_TEST(test_a_rare_catch_does_not_pay),
        UNIT_TEST(test_a_free_cpu_is_never_crowded),
        UNIT_TEST(test_a_lost_slice_ends_yields),
        UNIT_TEST(test_only_a_tick_is_a_lost_slice),
        UNIT_TEST(test_a_computing_neighbour_costs_little),
        UNIT_TEST(test_a_few_short_yields_prove_nothing),
        UNIT_TEST(test_yields_return_when_the_cpu_is_free),
        UNIT_TEST(test_a_stopped_process_soon_yields_again),
    };

    return UNIT_MAIN("spin", tests);
}
