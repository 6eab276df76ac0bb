/* SPDX-License-Identifier: BSD-3-Clause */
/* The queue of checks, with verifiers of the test's own, and auth_sim on top. */
#include "auth/bond.c"
#include "auth/checker.c"
#include "doubles/auth.c"

#include "tests/auth/fixture.h"

static atomic_uint nwoken;
static struct fixture_told told;

/* The verifier that has a thread stops at a gate. */
static pthread_mutex_t gate = PTHREAD_MUTEX_INITIALIZER;
static atomic_uint nentered, nleft;
static atomic_int verdict;

static int verify_at_gate(const uint8_t bond[BOND_HASH_SIZE],
                          const uint8_t *credential, size_t len,
                          struct cred *identity_out, char *why)
{
    atomic_fetch_add(&nentered, 1);
    pthread_mutex_lock(&gate);
    pthread_mutex_unlock(&gate);
    *identity_out = (struct cred){.uid = credential[0]};
    snprintf(why, AUTH_TEXT_MAX, "as told");
    atomic_fetch_add(&nleft, 1);
    return verdict;
}

static const struct checker_kind threaded = {NULL, verify_at_gate, true};

static void reset(void)
{
    nwoken = nentered = nleft = 0;
    verdict = 0;
    told = (struct fixture_told){0};
}

static void wait_for(atomic_uint *count, unsigned wanted)
{
    while (atomic_load(count) < wanted)
        usleep(100);
}

static struct auth_checker *create_sim(void)
{
    struct auth_checker *checker = NULL;

    reset();
    CU_ASSERT_EQUAL_FATAL(auth_sim.create(fixture_wake, &nwoken, &checker), 0);
    CU_ASSERT_PTR_EQUAL(checker->driver, &auth_sim);
    return checker;
}

static void test_sim_tells_who_the_caller_is(void)
{
    const struct cred somebody = {
        .uid = 5, .gid = 6, .ngroups = 2, .groups = {7, 8}, .is_checked = true};
    struct auth_checker *checker = create_sim();
    uint8_t bytes[AUTH_CREDENTIAL_MAX];
    char text[AUTH_TEXT_MAX];
    size_t len = 0;

    auth_sim_be(NULL);
    CU_ASSERT_EQUAL(
        auth_sim.encode(&fixture_bond, bytes, sizeof(bytes), &len, text),
        -EACCES);
    CU_ASSERT_STRING_EQUAL(text, "simulated credential: the caller is nobody");
    auth_sim_be(&somebody);
    CU_ASSERT_EQUAL(auth_sim.encode(&fixture_bond, bytes, 10, &len, text),
                    -EACCES);
    CU_ASSERT_EQUAL(len, 0);
    CU_ASSERT_EQUAL(
        auth_sim.encode(&fixture_bond, bytes, sizeof(bytes), &len, text), 0);
    CU_ASSERT_EQUAL(auth_sim.check(checker, 77, &fixture_bond, bytes, len), 0);
    CU_ASSERT_EQUAL(nwoken, 1);
    CU_ASSERT_EQUAL(told.count, 0);
    CU_ASSERT_EQUAL(auth_sim.poll(checker, fixture_done, &told), 1);
    CU_ASSERT_EQUAL(auth_sim.poll(checker, fixture_done, &told), 0);
    CU_ASSERT_EQUAL(told.id, 77);
    CU_ASSERT_EQUAL(told.rc, 0);
    CU_ASSERT_EQUAL(told.identity.uid, 5);
    CU_ASSERT_EQUAL(told.identity.gid, 6);
    CU_ASSERT_EQUAL(told.identity.ngroups, 2);
    CU_ASSERT_EQUAL(told.identity.groups[1], 8);
    CU_ASSERT(!told.identity.is_checked);
    auth_sim.destroy(checker);
}

static void test_credentials_hold_for_their_bond_only(void)
{
    const struct cred root = {0};
    struct auth_checker *checker = create_sim();
    uint8_t bytes[AUTH_CREDENTIAL_MAX];
    char text[AUTH_TEXT_MAX];
    size_t len = 0;

    auth_sim_be(&root);
    CU_ASSERT_EQUAL(
        auth_sim.encode(&fixture_bond, bytes, sizeof(bytes), &len, text), 0);
    for (unsigned i = 0; i < FIXTURE_OTHERS; i++) {
        struct auth_bond other = fixture_other(i);

        CU_ASSERT_EQUAL(auth_sim.check(checker, i, &other, bytes, len), 0);
        CU_ASSERT_EQUAL(auth_sim.poll(checker, fixture_done, &told), 1);
        CU_ASSERT_EQUAL(told.rc, -EACCES);
        CU_ASSERT_STRING_EQUAL(
            told.text, "simulated credential: made for another connection");
    }
    auth_sim.destroy(checker);
}

static void test_damaged_credentials_are_refused_or_harmless(void)
{
    const struct cred somebody = {.uid = 5, .ngroups = 1, .groups = {7}};
    struct auth_checker *checker = create_sim();
    uint8_t good[AUTH_CREDENTIAL_MAX + 64], bytes[sizeof(good)];
    char text[AUTH_TEXT_MAX];
    struct rng rng;
    size_t len = 0;

    auth_sim_be(&somebody);
    CU_ASSERT_EQUAL(
        auth_sim.encode(&fixture_bond, good, sizeof(good), &len, text), 0);
    rng_init(&rng, unit_seed());
    for (int i = 0; i < 20000; i++) {
        size_t damaged_len = len;

        memcpy(bytes, good, len);
        fixture_damage(&rng, bytes, &damaged_len, sizeof(bytes));
        CU_ASSERT_EQUAL(
            auth_sim.check(checker, 0, &fixture_bond, bytes, damaged_len), 0);
        CU_ASSERT_EQUAL(auth_sim.poll(checker, fixture_done, &told), 1);
        CU_ASSERT(told.rc == -EACCES ? told.text[0] != '\0' : told.rc == 0);
        CU_ASSERT(told.rc == -EACCES || damaged_len == len);
        CU_ASSERT(told.rc == -EACCES ||
                  told.identity.ngroups <= CRED_GROUPS_MAX);
    }
    auth_sim.destroy(checker);
}

static void test_lengths_out_of_range_are_refused(void)
{
    static const uint8_t bytes[AUTH_CREDENTIAL_MAX + 1];
    struct auth_checker *checker = create_sim();

    CU_ASSERT_EQUAL(auth_sim.check(checker, 0, &fixture_bond, bytes, 0), 0);
    CU_ASSERT_EQUAL(auth_sim.poll(checker, fixture_done, &told), 1);
    CU_ASSERT_EQUAL(told.rc, -EACCES);
    CU_ASSERT_EQUAL(
        auth_sim.check(checker, 0, &fixture_bond, bytes, sizeof(bytes)), 0);
    CU_ASSERT_EQUAL(auth_sim.poll(checker, fixture_done, &told), 1);
    CU_ASSERT_EQUAL(told.rc, -EACCES);
    CU_ASSERT_STRING_EQUAL(told.text,
                           "a credential has 1 to 2048 bytes, not 2049");
    auth_sim.destroy(checker);
}

static void test_no_memory_makes_no_checker(void)
{
    struct auth_checker *checker = NULL;

    mem_fault_set(0);
    CU_ASSERT_EQUAL(auth_sim.create(fixture_wake, &nwoken, &checker), -ENOMEM);
    mem_fault_set(-1);
    CU_ASSERT_PTR_NULL(checker);
    auth_sim.destroy(NULL);
}

struct order {
    uint64_t next;
    struct auth_checker *checker;
};

static void expect_order(void *ctx, uint64_t id, int rc,
                         const struct cred *identity, const char *why)
{
    struct order *order = ctx;

    CU_ASSERT_EQUAL(id, order->next);
    CU_ASSERT_EQUAL(rc, 0);
    CU_ASSERT_EQUAL(identity->uid, id % 256);
    order->next++;
}

/* Several times round the ring, answers taken now and then. */
static void test_a_thread_verifies_in_order_and_the_queue_is_bounded(void)
{
    struct order order = {0};
    uint64_t given = 0;

    reset();
    CU_ASSERT_EQUAL_FATAL(
        checker_create(&threaded, fixture_wake, &nwoken, &order.checker), 0);
    while (given < 5 * CHECKS_MAX) {
        uint8_t byte = (uint8_t)given;
        int rc = checker_check(order.checker, given, &fixture_bond, &byte, 1);

        CU_ASSERT_EQUAL(rc, given - order.next < CHECKS_MAX ? 0 : -ERR_BUSY);
        given += rc == 0;
        if (rc == 0)
            continue;
        wait_for(&nwoken, (unsigned)order.next + 1);
        CU_ASSERT(checker_poll(order.checker, expect_order, &order) > 0);
    }
    wait_for(&nwoken, (unsigned)given);
    checker_poll(order.checker, expect_order, &order);
    CU_ASSERT_EQUAL(order.next, given);
    checker_destroy(order.checker);
}

/* One waits for the service; those behind it need not wait as long again. */
static void test_silence_is_the_answer_to_all_that_wait(void)
{
    struct auth_checker *checker;

    reset();
    verdict = -ERR_BUSY;
    pthread_mutex_lock(&gate);
    CU_ASSERT_EQUAL_FATAL(
        checker_create(&threaded, fixture_wake, &nwoken, &checker), 0);
    for (uint64_t id = 0; id < 5; id++)
        CU_ASSERT_EQUAL(
            checker_check(checker, id, &fixture_bond, (const uint8_t *)"x", 1),
            0);
    wait_for(&nentered, 1);
    CU_ASSERT_EQUAL(checker_poll(checker, fixture_done, &told), 0);
    pthread_mutex_unlock(&gate);
    wait_for(&nwoken, 1);
    CU_ASSERT_EQUAL(checker_poll(checker, fixture_done, &told), 5);
    CU_ASSERT_EQUAL(told.id, 4);
    CU_ASSERT_EQUAL(told.rc, -ERR_BUSY);
    CU_ASSERT_STRING_EQUAL(told.text, "as told");
    CU_ASSERT_EQUAL(nentered, 1);
    verdict = 0;
    checker_check(checker, 5, &fixture_bond, (const uint8_t *)"x", 1);
    wait_for(&nwoken, 2);
    CU_ASSERT_EQUAL(checker_poll(checker, fixture_done, &told), 1);
    CU_ASSERT_EQUAL(told.rc, 0);
    checker_destroy(checker);
}

static void test_destroy_waits_for_no_verifier_and_ends_the_wakes(void)
{
    struct auth_checker *checker;

    reset();
    pthread_mutex_lock(&gate);
    CU_ASSERT_EQUAL_FATAL(
        checker_create(&threaded, fixture_wake, &nwoken, &checker), 0);
    checker_check(checker, 1, &fixture_bond, (const uint8_t *)"x", 1);
    checker_check(checker, 2, &fixture_bond, (const uint8_t *)"x", 1);
    wait_for(&nentered, 1);
    checker_destroy(checker);
    pthread_mutex_unlock(&gate);
    wait_for(&nleft, 1);
    CU_ASSERT_EQUAL(nwoken, 0);
    CU_ASSERT_EQUAL(nentered, 1);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_sim_tells_who_the_caller_is),
        UNIT_TEST(test_credentials_hold_for_their_bond_only),
        UNIT_TEST(test_damaged_credentials_are_refused_or_harmless),
        UNIT_TEST(test_lengths_out_of_range_are_refused),
        UNIT_TEST(test_no_memory_makes_no_checker),
        UNIT_TEST(test_a_thread_verifies_in_order_and_the_queue_is_bounded),
        UNIT_TEST(test_silence_is_the_answer_to_all_that_wait),
        UNIT_TEST(test_destroy_waits_for_no_verifier_and_ends_the_wakes),
    };

    return UNIT_MAIN("checker", tests);
}
