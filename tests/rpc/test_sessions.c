/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sessions end and make room, and no request is done twice for it. The server
 * has room for 8.
 *
 *   test_sessions [SEED]
 */
#include "tests/rpc/world_fixture.h"

#define LONG_NS (100000 * NS_PER_SEC)
#define CLIENTS 24

struct client {
    struct net *net;
    struct rpc *rpc;
    struct tracked tracked;
};

static int client_turn(void *ctx)
{
    return rpc_poll(((struct client *)ctx)->rpc);
}

static void client_open(struct world *world, struct client *client)
{
    static uint64_t number = 1000;
    struct rpc_config config = {.clock = &world->clock.clock,
                                .cluster = world->cluster,
                                .client = number++};

    *client = (struct client){0};
    open_net(world, NULL, &client->rpc, &client->net);
    config.net = client->net;
    CU_ASSERT_EQUAL_FATAL(rpc_create(&config, &client->rpc), 0);
    net_sim_actor_add(world->fabric, client_turn, client);
}

static void client_close(struct world *world, struct client *client)
{
    net_sim_actor_remove(world->fabric, client);
    rpc_destroy(&client->rpc);
    net_close(client->net);
}

static void client_start(const struct world *world, struct client *client,
                         unsigned opcode, uint64_t ino)
{
    struct world as_client = {.clock = world->clock, .client = client->rpc};

    start(&as_client, &client->tracked, opcode, ino, LONG_NS);
}

static void pass_time(struct world *world, uint64_t ns)
{
    uint64_t until = world->clock.now_ns + ns;

    while (world->clock.now_ns < until)
        net_sim_step(world->fabric, until);
}

static int client_call(struct world *world, struct client *client,
                       unsigned opcode, uint64_t ino)
{
    client_start(world, client, opcode, ino);
    for (int i = 0; i < 20000 && client->tracked.ended == 0; i++) {
        rpc_poll(client->rpc);
        pass_time(world, 10 * NS_PER_MS);
    }
    CU_ASSERT_EQUAL(client->tracked.ended, 1);
    return client->tracked.rc;
}

/* Programs that write once and are killed. */
static void run_writers(struct world *world, unsigned count)
{
    struct client client;

    for (unsigned i = 0; i < count; i++) {
        client_open(world, &client);
        CU_ASSERT_EQUAL(client_call(world, &client, PROTO_OP_write, 0), 0);
        client_close(world, &client);
    }
}

static uint64_t counter(const struct world *world, enum counter_index which)
{
    return world->server.counters.value[which];
}

static void test_a_session_ends_with_its_goodbye(void)
{
    struct net_sim_config odds = calm();
    struct client client;
    struct world world;

    world_init(&world, &odds);
    for (unsigned i = 0; i < 30; i++) {
        client_open(&world, &client);
        CU_ASSERT_EQUAL(client_call(&world, &client, PROTO_OP_write, i), 0);
        CU_ASSERT_EQUAL(counter(&world, COUNTER_sessions), 1);
        rpc_leave(client.rpc);
        pass_time(&world, NS_PER_MS);
        client_close(&world, &client);
        CU_ASSERT_EQUAL(counter(&world, COUNTER_sessions), 0);
    }
    CU_ASSERT_EQUAL(counter(&world, COUNTER_sessions_evicted), 0);
    world_fini(&world);
}

static void test_programs_without_a_goodbye_lock_nobody_out(void)
{
    struct net_sim_config odds = calm();
    struct world world;

    world_init(&world, &odds);
    run_writers(&world, 200);
    CU_ASSERT_EQUAL(world.server.effects[0], 200);
    CU_ASSERT_EQUAL(counter(&world, COUNTER_sessions), 8);
    world_fini(&world);
}

static void test_a_client_that_made_room_joins_again_at_once(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;
    uint64_t began;

    world_init(&world, &odds);
    start(&world, &tracked, PROTO_OP_write, 1, LONG_NS);
    finish(&world, &tracked);
    run_writers(&world, 8);
    CU_ASSERT_EQUAL(counter(&world, COUNTER_sessions_evicted), 1);
    pass_time(&world, NS_PER_SEC);
    began = world.clock.now_ns;
    start(&world, &tracked, PROTO_OP_write, 2, LONG_NS);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    CU_ASSERT(world.clock.now_ns - began < 10 * NS_PER_MS);
    world_fini(&world);
}

/* The write is done, its reply is lost, and its session makes room. */
static void lose_reply_and_session(struct world *world, struct tracked *tracked)
{
    struct rpc *client = world->client;

    start(world, tracked, PROTO_OP_ping, 0, LONG_NS);
    finish(world, tracked);
    start(world, tracked, PROTO_OP_write, 1, LONG_NS);
    pass_time(world, NS_PER_SEC);
    run_writers(world, 16);
    world->client = NULL;
    while (net_poll(world->net) > 0)
        ;
    world->client = client;
    CU_ASSERT_EQUAL(world->server.effects[1], 1);
    CU_ASSERT_EQUAL(tracked->ended, 0);
}

static void test_a_reply_outlives_its_session(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;

    world_init(&world, &odds);
    lose_reply_and_session(&world, &tracked);
    pass_time(&world, 3000 * NS_PER_SEC);
    run_writers(&world, 16);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    CU_ASSERT_EQUAL(tracked.bytes, 1);
    CU_ASSERT_EQUAL(world.server.effects[1], 1);
    world_fini(&world);
}

static void test_a_request_whose_reply_is_forgotten_is_not_repeated(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;

    world_init(&world, &odds);
    lose_reply_and_session(&world, &tracked);
    pass_time(&world, 4000 * NS_PER_SEC);
    run_writers(&world, 16);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, -ETIMEDOUT);
    CU_ASSERT_PTR_NOT_NULL(strstr(tracked.call.text, "is not repeated"));
    CU_ASSERT_EQUAL(world.server.effects[1], 1);
    start(&world, &tracked, PROTO_OP_write, 2, LONG_NS);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    world_fini(&world);
}

static void test_a_full_server_names_its_limit(void)
{
    struct net_sim_config odds = calm();
    struct client clients[8];
    struct tracked tracked;
    struct world world;
    uint64_t began;

    world_init(&world, &odds);
    world.server.is_slow = true;
    for (unsigned i = 0; i < 8; i++) {
        client_open(&world, &clients[i]);
        CU_ASSERT_EQUAL(client_call(&world, &clients[i], PROTO_OP_ping, 0), 0);
        client_start(&world, &clients[i], PROTO_OP_obj_sync, 0);
    }
    pass_time(&world, NS_PER_SEC);
    began = world.clock.now_ns;
    start(&world, &tracked, PROTO_OP_ping, 0, LONG_NS);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, -EUSERS);
    CU_ASSERT(world.clock.now_ns - began < 5 * NS_PER_SEC);
    CU_ASSERT_PTR_NOT_NULL(strstr(tracked.call.text, "all 8 sessions"));
    CU_ASSERT_PTR_NOT_NULL(strstr(tracked.call.text, "--memory"));
    for (unsigned i = 0; i < 8; i++)
        client_close(&world, &clients[i]);
    world_fini(&world);
}

/* Three times as many clients as there is room for. */
static void test_each_write_is_done_once_while_sessions_come_and_go(void)
{
    struct net_sim_config odds = calm();
    struct client clients[CLIENTS];
    unsigned nstarted = 0, nbusy = 1;
    struct world world;

    odds.drop_percent = 20;
    odds.duplicate_percent = 10;
    world_init(&world, &odds);
    for (unsigned i = 0; i < CLIENTS; i++) {
        client_open(&world, &clients[i]);
        while (client_call(&world, &clients[i], PROTO_OP_ping, 0) == -EUSERS)
            ;
    }
    for (unsigned turn = 0; turn < 100000 && nbusy > 0; turn++) {
        nbusy = 0;
        for (struct client *at = clients; at < clients + CLIENTS; at++) {
            if (at->tracked.ended > 0)
                CU_ASSERT_EQUAL_FATAL(at->tracked.rc, 0);
            if (at->tracked.ended > 0 && nstarted < CALLS)
                client_start(&world, at, PROTO_OP_write, nstarted++);
            rpc_poll(at->rpc);
            nbusy += at->tracked.ended == 0;
        }
        pass_time(&world, 300 * NS_PER_MS);
    }
    for (unsigned i = 0; i < CALLS; i++)
        CU_ASSERT_EQUAL(world.server.effects[i], 1);
    CU_ASSERT(counter(&world, COUNTER_sessions_evicted) > 50);
    for (unsigned i = 0; i < CLIENTS; i++)
        client_close(&world, &clients[i]);
    world_fini(&world);
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_session_ends_with_its_goodbye),
        UNIT_TEST(test_programs_without_a_goodbye_lock_nobody_out),
        UNIT_TEST(test_a_client_that_made_room_joins_again_at_once),
        UNIT_TEST(test_a_reply_outlives_its_session),
        UNIT_TEST(test_a_request_whose_reply_is_forgotten_is_not_repeated),
        UNIT_TEST(test_a_full_server_names_its_limit),
        UNIT_TEST(test_each_write_is_done_once_while_sessions_come_and_go),
    };

    take_seed(argc, argv);
    return UNIT_MAIN("sessions", tests);
}
