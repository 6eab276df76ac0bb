/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The tables of the load, against plain arrays, and with more callers than rows.
 */
#include "rpc/load.c"

#include "tests/rpc/world_fixture.h"

#define BUSY 4000000000u /* a user, job or host that must be found */

static struct world world;
static struct rng rng;

static void begin(void)
{
    struct net_sim_config odds = calm();

    world_init(&world, &odds);
    rng_init(&rng, seed);
}

/* Count a write, 20 us after the last one. */
static void count(uint32_t user, uint32_t job, uint32_t host, uint64_t bytes)
{
    static struct rpc_session session;
    struct rpc_request request = {.opcode = PROTO_OP_write,
                                  .user = user,
                                  .job = job,
                                  .session = &session,
                                  .rpc = world.server.rpc};

    session.host_hash = 0;
    snprintf(session.host, sizeof(session.host), "%064u", host);
    world.clock.now_ns += 20 * NS_PER_US;
    load_count(&request, &(union proto_rep){.write.bytes = bytes},
               world.clock.now_ns);
}

static uint32_t any(uint32_t bound)
{
    return 1 + (uint32_t)rng_below(&rng, bound);
}

/* Return the row of a user, job or host; zeros if it has none. */
static struct load_row find(enum proto_load_by by, uint32_t number)
{
    const struct rpc_load *load = world.server.rpc->load;

    for (unsigned i = 0; i < PROTO_LOAD_ROWS; i++) {
        const struct load_row *row = &load->rows[by][i];
        uint64_t has = by == PROTO_LOAD_USER ? row->user
                       : by == PROTO_LOAD_JOB
                           ? row->job
                           : strtoull(load->hosts[i], NULL, 10);

        if (row->score != 0 && has == number)
            return *row;
    }
    return (struct load_row){0};
}

static void test_new_jobs_are_exact_after_heavier_ones_have_ended(void)
{
    uint64_t operations[101] = {0}, bytes[101] = {0};

    begin();
    for (unsigned i = 0; i < 20000; i++)
        count(1, 1000 + any(5000), 1, 1u << 30);
    world.clock.now_ns += 120 * NS_PER_SEC;
    for (unsigned i = 0; i < 20000; i++) {
        uint32_t job = any(100), length = any(9000);

        count(1, job, 1, length);
        operations[job]++;
        bytes[job] += length;
    }
    for (uint32_t job = 1; job <= 100; job++) {
        CU_ASSERT_EQUAL(find(PROTO_LOAD_JOB, job).operations, operations[job]);
        CU_ASSERT_EQUAL(find(PROTO_LOAD_JOB, job).bytes_written, bytes[job]);
    }
    world_fini(&world);
}

/* One caller has 1 % of the load, by a write of `bytes` in `every` requests. Its
 * other two numbers are as scattered as those of the crowd. */
static void expect_found(enum proto_load_by by, unsigned every, uint64_t bytes,
                         uint32_t crowd)
{
    uint64_t sent = 0;
    size_t taken;

    begin();
    taken = mem_taken();
    for (unsigned i = 0; i < 300000; i++) {
        uint32_t other = any(crowd);
        uint32_t who[] = {other, other, other};
        bool is_busy = i > 100000 && i % every == 0;

        if (is_busy)
            who[by] = who[PROTO_LOAD_USER] = BUSY;
        count(who[0], who[1], who[2], is_busy ? bytes : 0);
        sent += is_busy;
    }
    CU_ASSERT(find(by, BUSY).operations <= sent);
    CU_ASSERT(find(by, BUSY).operations >= sent * 95 / 100);
    CU_ASSERT_EQUAL(mem_taken(), taken);
    world_fini(&world);
}

static void test_the_busiest_is_found_in_a_crowd(void)
{
    for (unsigned by = 0; by < PROTO_LOAD_KINDS; by++) {
        expect_found(by, 100, 0, 100000);
        expect_found(by, 100, 0, 2000);
        expect_found(by, 2000, 20 * PROTO_LOAD_OP_BYTES, 100000);
    }
}

static void on_table(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    ended(call, rc, rep);
    if (rc == 0)
        ((struct tracked *)call->ctx)->bytes = rep->load_timed.rows.len;
}

static struct tracked call_for(unsigned opcode, uint8_t by, uint32_t job)
{
    struct tracked tracked = {
        .req.load_timed.by = by,
        .call = {.target = 1,
                 .opcode = (uint16_t)opcode,
                 .user = 7,
                 .job = job,
                 .req = &tracked.req,
                 .deadline_ns = world.clock.now_ns + NS_PER_SEC,
                 .done = opcode == PROTO_OP_load_timed ? on_table : ended,
                 .ctx = &tracked}};

    rpc_call_start(world.client, &tracked.call);
    finish(&world, &tracked);
    return tracked;
}

static void test_a_full_table_fits_a_reply(void)
{
    begin();
    for (unsigned i = 0; i < 20000; i++)
        count(1, 1, any(100000), 0);
    CU_ASSERT_EQUAL(call_for(PROTO_OP_load_timed, PROTO_LOAD_HOST, 0).bytes,
                    PROTO_LOAD_MAX);
    CU_ASSERT_EQUAL(call_for(PROTO_OP_load_timed, PROTO_LOAD_KINDS, 0).rc,
                    -EINVAL);
    world_fini(&world);
}

static void test_a_request_counts_for_its_job_and_user(void)
{
    begin();
    call_for(PROTO_OP_unlink, 0, BUSY);
    call_for(PROTO_OP_unlink, 0, 0);
    call_for(PROTO_OP_ping, 0, BUSY);
    CU_ASSERT_EQUAL(find(PROTO_LOAD_JOB, BUSY).operations, 1);
    CU_ASSERT_EQUAL(find(PROTO_LOAD_JOB, 0).operations, 1);
    CU_ASSERT_EQUAL(find(PROTO_LOAD_USER, 7).operations, 2);
    world_fini(&world);
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_new_jobs_are_exact_after_heavier_ones_have_ended),
        UNIT_TEST(test_the_busiest_is_found_in_a_crowd),
        UNIT_TEST(test_a_full_table_fits_a_reply),
        UNIT_TEST(test_a_request_counts_for_its_job_and_user),
    };

    take_seed(argc, argv);
    return UNIT_MAIN("load", tests);
}
