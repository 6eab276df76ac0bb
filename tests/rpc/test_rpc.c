/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Calls over the simulated fabric: each takes effect once and ends once,
 * whatever the fabric drops, repeats or delays, and whatever dies.
 */
#include "tests/rpc/world_fixture.h"

static void test_a_call_is_answered(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;

    world_init(&world, &odds);
    start(&world, &tracked, PROTO_OP_write, 5, NS_PER_SEC);
    CU_ASSERT_EQUAL(tracked.ended, 0);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    CU_ASSERT_EQUAL(tracked.bytes, 5);
    CU_ASSERT_EQUAL(world.server.effects[5], 1);
    CU_ASSERT_EQUAL(world.server.counters.value[COUNTER_repeats], 0);
    world_fini(&world);
}

static void test_an_error_brings_its_text(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;

    world_init(&world, &odds);
    start(&world, &tracked, PROTO_OP_unlink, 0, NS_PER_SEC);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, -ENOENT);
    CU_ASSERT_STRING_EQUAL(tracked.call.text, "no such name");
    world_fini(&world);
}

static void run_many(struct world *world, struct tracked *tracked)
{
    unsigned i;

    for (i = 0; i < CALLS; i++)
        start(world, &tracked[i], PROTO_OP_write, i, 900 * NS_PER_SEC);
    for (i = 0; i < CALLS; i++)
        finish(world, &tracked[i]);
    for (i = 0; i < CALLS; i++) {
        CU_ASSERT_EQUAL(tracked[i].rc, 0);
        CU_ASSERT_EQUAL(tracked[i].ended, 1);
        CU_ASSERT_EQUAL(world->server.effects[i], 1);
    }
}

static void test_every_call_takes_effect_once(void)
{
    static struct tracked tracked[CALLS];
    struct net_sim_config odds = calm();
    struct world world;
    unsigned round;

    for (round = 0; round < 20; round++) {
        odds.seed = seed + round;
        odds.drop_percent = round;
        odds.duplicate_percent = round;
        odds.reorder_percent = round * 2;
        world_init(&world, &odds);
        run_many(&world, tracked);
        world_fini(&world);
    }
}

/* The reads take the slots of answered writes, whose duplicates may yet come. */
static void pass_a_sync(const struct net_sim_config *odds)
{
    static struct tracked writes[CALLS], reads[CALLS];
    const uint64_t timeout_ns = 9000 * NS_PER_SEC;
    struct tracked sync;
    struct world world;

    world_init(&world, odds);
    world.server.is_slow = true;
    start(&world, &sync, PROTO_OP_obj_sync, 0, timeout_ns);
    while (world.server.held == NULL) {
        start(&world, &reads[0], PROTO_OP_read, 0, timeout_ns);
        finish(&world, &reads[0]);
    }
    for (unsigned i = 0; i < CALLS; i++) {
        start(&world, &writes[i], PROTO_OP_write, i, timeout_ns);
        for (unsigned k = 0; i == 20 && k < CALLS / 2; k++)
            start(&world, &reads[k], PROTO_OP_read, 0, timeout_ns);
    }
    for (unsigned i = 0; i < CALLS; i++) {
        if (i >= CALLS / 2)
            start(&world, &reads[i], PROTO_OP_read, 0, timeout_ns);
        finish(&world, &reads[i]);
        CU_ASSERT_FATAL(reads[i].rc == 0 && sync.ended == 0);
    }
    world.server.is_slow = false;
    rpc_reply(world.server.held, 0, &(union proto_rep){0}, NULL);
    for (unsigned i = 0; i < CALLS; i++)
        finish(&world, &writes[i]);
    for (unsigned i = 0; i < CALLS; i++)
        CU_ASSERT(writes[i].rc == 0 && world.server.effects[i] == 1);
    CU_ASSERT_EQUAL(world.server.counters.value[COUNTER_malformed], 0);
    world_fini(&world);
}

static void test_reads_pass_writes_that_still_take_effect_once(void)
{
    struct net_sim_config odds = calm();

    for (unsigned round = 0; round < 100; round++) {
        odds.seed = seed + round;
        odds.delay_min_ns = 0;
        odds.drop_percent = round < 10 ? round : 0;
        odds.duplicate_percent = odds.reorder_percent = round;
        pass_a_sync(&odds);
    }
}

static void test_a_busy_server_is_asked_again(void)
{
    static struct tracked tracked[CALLS];
    struct net_sim_config odds = calm();
    struct world world;

    world_init(&world, &odds);
    world.server.refuse_busy = 300;
    run_many(&world, tracked);
    CU_ASSERT(world.server.counters.value[COUNTER_busy] >= 300);
    CU_ASSERT(world.server.counters.value[COUNTER_repeats] >= 300);
    world_fini(&world);
}

static void test_a_deadline_ends_a_call(void)
{
    struct net_sim_config odds = calm();
    struct tracked first, second;
    struct world world;
    union proto_rep rep = {};
    uint64_t began;

    world_init(&world, &odds);
    world.server.is_holding = true;
    began = world.clock.now_ns;
    start(&world, &first, PROTO_OP_write, 1, 3 * NS_PER_SEC);
    finish(&world, &first);
    CU_ASSERT_EQUAL(first.rc, -ETIMEDOUT);
    CU_ASSERT(strstr(first.call.text, "server s1") != NULL);
    CU_ASSERT(world.clock.now_ns - began < 4 * NS_PER_SEC);
    /* The late answer does no harm, and the link still works. */
    world.server.is_holding = false;
    rpc_reply(world.server.held, 0, &rep, NULL);
    start(&world, &second, PROTO_OP_write, 2, 3 * NS_PER_SEC);
    finish(&world, &second);
    CU_ASSERT_EQUAL(second.rc, 0);
    CU_ASSERT_EQUAL(first.ended, 1);
    world_fini(&world);
}

/* A sync takes 5 s, and the writes behind it fill the window. */
static void ask_beside(struct world *world)
{
    static struct tracked writes[CALLS];
    struct tracked sync, question;
    union proto_rep rep = {};
    unsigned i, nended = 0;

    world->server.is_slow = true;
    start(world, &sync, PROTO_OP_obj_sync, 0, 900 * NS_PER_SEC);
    for (i = 0; i < CALLS; i++)
        start(world, &writes[i], PROTO_OP_write, i, 900 * NS_PER_SEC);
    for (i = 0; i < 10; i++) {
        start(world, &question, i % 2 ? PROTO_OP_copy_tell : PROTO_OP_copy_ask,
              0, 2 * NS_PER_SEC);
        finish(world, &question);
        CU_ASSERT_EQUAL(question.rc, 0);
        world->clock.now_ns += 500 * NS_PER_MS;
    }
    for (i = 0; i < CALLS; i++)
        nended += (unsigned)writes[i].ended;
    CU_ASSERT_EQUAL(nended, RPC_WINDOW - 1);
    CU_ASSERT_EQUAL(sync.ended, 0);
    rpc_reply(world->server.held, 0, &rep, NULL);
    finish(world, &sync);
    for (i = 0; i < CALLS; i++) {
        finish(world, &writes[i]);
        CU_ASSERT_EQUAL(world->server.effects[i], 1);
    }
}

static void test_a_question_waits_for_no_long_call(void)
{
    struct net_sim_config odds = calm();
    struct world world;

    for (unsigned i = 0; i < 10; i++) {
        odds.seed = seed + i;
        odds.duplicate_percent = odds.reorder_percent = 5 * i;
        world_init(&world, &odds);
        ask_beside(&world);
        world_fini(&world);
    }
}

static void test_a_restarted_server_is_found_again(void)
{
    static struct tracked tracked[CALLS];
    struct net_sim_config odds = calm();
    struct world world;
    unsigned i;

    world_init(&world, &odds);
    start(&world, &tracked[0], PROTO_OP_write, 0, 60 * NS_PER_SEC);
    finish(&world, &tracked[0]);
    stop_server(&world);
    for (i = 1; i < CALLS; i++)
        start(&world, &tracked[i], PROTO_OP_ping, i, 60 * NS_PER_SEC);
    for (i = 0; i < 50; i++) {
        rpc_poll(world.client);
        net_sim_step(world.fabric, world.clock.now_ns + 50 * NS_PER_MS);
    }
    CU_ASSERT_EQUAL(tracked[1].ended, 0);
    start_server(&world, 2);
    for (i = 1; i < CALLS; i++) {
        finish(&world, &tracked[i]);
        CU_ASSERT_EQUAL(tracked[i].rc, 0);
    }
    world_fini(&world);
}

/* The earlier caller's HELLO is still on its way, and is answered first. */
static void test_a_new_caller_at_an_address_gets_its_own_session(void)
{
    struct net_sim_config odds = calm();
    struct rpc_config config = {.client = 8};
    struct tracked tracked;
    struct world world;

    odds.is_buffered = true;
    odds.delay_min_ns = odds.delay_max_ns;
    world_init(&world, &odds);
    start(&world, &tracked, PROTO_OP_write, 1, NS_PER_SEC);
    while (rpc_poll(world.client) > 0)
        ;
    rpc_call_cancel(world.client, &tracked.call);
    rpc_destroy(&world.client);
    config.clock = &world.clock.clock;
    config.net = world.net;
    config.cluster = world.cluster;
    CU_ASSERT_EQUAL_FATAL(rpc_create(&config, &world.client), 0);
    world.server.is_holding = true;
    start(&world, &tracked, PROTO_OP_write, 1, NS_PER_SEC / 2);
    finish(&world, &tracked);
    CU_ASSERT_PTR_NOT_NULL_FATAL(world.server.held);
    CU_ASSERT_EQUAL(world.server.held->client, 8);
    rpc_reply(world.server.held, -EIO, NULL, NULL);
    world_fini(&world);
}

/* A call may be under way then, or come later, for a session that is gone. */
static void test_a_restart_costs_a_moment(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;
    uint64_t began;

    world_init(&world, &odds);
    world.server.is_holding = true;
    start(&world, &tracked, PROTO_OP_write, 1, 60 * NS_PER_SEC);
    while (world.server.held == NULL) {
        rpc_poll(world.client);
        net_sim_step(world.fabric, world.clock.now_ns + NS_PER_MS);
    }
    stop_server(&world);
    world.server.is_holding = false;
    for (uint64_t boot = 2; boot < 4; boot++) {
        start_server(&world, boot);
        began = world.clock.now_ns;
        if (boot > 2)
            start(&world, &tracked, PROTO_OP_write, 2, 60 * NS_PER_SEC);
        finish(&world, &tracked);
        CU_ASSERT_EQUAL(tracked.rc, 0);
        CU_ASSERT(world.clock.now_ns - began < 200 * NS_PER_MS);
        if (boot == 2)
            stop_server(&world);
    }
    world_fini(&world);
}

static void test_a_dead_server_ends_in_time(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;
    uint64_t began;

    world_init(&world, &odds);
    stop_server(&world);
    began = world.clock.now_ns;
    start(&world, &tracked, PROTO_OP_ping, 0, 5 * NS_PER_SEC);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, -ETIMEDOUT);
    CU_ASSERT(world.clock.now_ns - began <= 6 * NS_PER_SEC);
    start_server(&world, 2);
    world_fini(&world);
}

/* As a program that computes, and tests its request now and then. */
static void test_a_client_that_looks_seldom_gets_on(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;
    uint64_t until;

    world_init(&world, &odds);
    start(&world, &tracked, PROTO_OP_ping, 0, 600 * NS_PER_SEC);
    for (int i = 0; i < 10 && tracked.ended == 0; i++) {
        rpc_poll(world.client);
        until = world.clock.now_ns + 2500 * NS_PER_MS;
        while (world.clock.now_ns < until)
            net_sim_step(world.fabric, until);
    }
    CU_ASSERT_EQUAL(tracked.ended, 1);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    world_fini(&world);
}

/* Answers come later than HELLO is said again. */
static void test_a_slow_way_is_a_way(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;

    odds.delay_min_ns = odds.delay_max_ns = 1100 * NS_PER_MS;
    world_init(&world, &odds);
    start(&world, &tracked, PROTO_OP_ping, 0, 30 * NS_PER_SEC);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    world_fini(&world);
}

/* A server's bytes come until then, with a pause of 2 s in every 5 s. */
static const struct world *flow_world;
static uint64_t flow_from_ns, flow_until_ns;

static uint64_t count_flow(const struct net *net, uint64_t peer)
{
    uint64_t now = flow_world->clock.now_ns;
    uint64_t ns = (now < flow_until_ns ? now : flow_until_ns) - flow_from_ns;
    uint64_t rest = ns % (5 * NS_PER_SEC);

    CU_ASSERT(now > flow_until_ns || !rpc_has_expired(flow_world->server.held));
    return ns - rest + (rest < 3 * NS_PER_SEC ? rest : 3 * NS_PER_SEC);
}

/* @return how often the call was sent again. */
static uint64_t wait_while_bytes_come(uint16_t opcode)
{
    struct net_sim_config odds = calm();
    struct net_driver flowing = net_sim;
    uint64_t sent, resent;
    struct tracked tracked;
    struct world world;

    world_init(&world, &odds);
    flow_world = &world;
    flow_from_ns = world.clock.now_ns;
    flow_until_ns = flow_from_ns + 101 * NS_PER_SEC;
    flowing.placed = count_flow;
    world.net->driver = &flowing;
    world.server.is_holding = true;
    start(&world, &tracked, opcode, 1, 5 * NS_PER_SEC);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, -ETIMEDOUT);
    CU_ASSERT(world.clock.now_ns > flow_until_ns);
    CU_ASSERT(world.clock.now_ns < flow_until_ns + 6 * NS_PER_SEC);
    rpc_call_counts(world.client, &sent, &resent);
    CU_ASSERT_EQUAL(rpc_has_expired(world.server.held),
                    opcode == PROTO_OP_write);
    rpc_reply(world.server.held, 0, &(union proto_rep){0}, NULL);
    world_fini(&world);
    return resent;
}

/* Only a change is repeated, to move its expiry: about twice in each timeout. */
static void test_a_call_waits_while_bytes_come_and_no_longer(void)
{
    CU_ASSERT_EQUAL(wait_while_bytes_come(PROTO_OP_obj_sync), 0);
    CU_ASSERT(wait_while_bytes_come(PROTO_OP_write) <= 3 * 101 / 5);
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_call_is_answered),
        UNIT_TEST(test_an_error_brings_its_text),
        UNIT_TEST(test_every_call_takes_effect_once),
        UNIT_TEST(test_reads_pass_writes_that_still_take_effect_once),
        UNIT_TEST(test_a_busy_server_is_asked_again),
        UNIT_TEST(test_a_deadline_ends_a_call),
        UNIT_TEST(test_a_question_waits_for_no_long_call),
        UNIT_TEST(test_a_restarted_server_is_found_again),
        UNIT_TEST(test_a_new_caller_at_an_address_gets_its_own_session),
        UNIT_TEST(test_a_restart_costs_a_moment),
        UNIT_TEST(test_a_dead_server_ends_in_time),
        UNIT_TEST(test_a_client_that_looks_seldom_gets_on),
        UNIT_TEST(test_a_slow_way_is_a_way),
        UNIT_TEST(test_a_call_waits_while_bytes_come_and_no_longer),
    };

    take_seed(argc, argv);
    return UNIT_MAIN("rpc", tests);
}
