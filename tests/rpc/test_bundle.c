/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Bundles: calls that are started together cost one message each way, and each
 * still takes effect once, whatever the fabric does to those messages.
 */
#include "rpc/internal.h"
#include "tests/rpc/world_fixture.h"

#define TOGETHER 32 /* as many as the server takes at once */

static struct tracked calls[CALLS];

/* The server answers at the end of a turn, as a target does. */
static struct rpc_request *taken[TOGETHER];
static unsigned ntaken;
static uint64_t losses;

static void take(void *ctx, struct rpc_request *request)
{
    taken[ntaken++] = request;
}

static int answer_taken(void *ctx)
{
    struct server *server = &((struct world *)ctx)->server;
    int count = (int)ntaken;

    rpc_set_burst(server->rpc, true);
    while (ntaken > 0)
        serve(server, taken[--ntaken]);
    rpc_set_burst(server->rpc, false);
    return count;
}

static void open_world(struct world *world, const struct net_sim_config *odds)
{
    struct tracked first;

    world_init(world, odds);
    start(world, &first, PROTO_OP_ping, 0, 900 * NS_PER_SEC);
    finish(world, &first);
    world->server.rpc->config.serve = take;
    net_sim_actor_add(world->fabric, answer_taken, world);
}

static uint64_t messages(const struct world *world)
{
    struct net_sim_counts counts;

    net_sim_counts(world->fabric, &counts);
    return counts.sent;
}

static void start_together(struct world *world, unsigned from, unsigned to)
{
    rpc_set_burst(world->client, true);
    for (unsigned i = from; i < to; i++)
        start(world, &calls[i], PROTO_OP_write, i, 900 * NS_PER_SEC);
    rpc_set_burst(world->client, false);
}

static void finish_all(struct world *world, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        finish(world, &calls[i]);
        CU_ASSERT_EQUAL(calls[i].rc, 0);
        CU_ASSERT_EQUAL(calls[i].bytes, i);
        CU_ASSERT_EQUAL(world->server.effects[i], 1);
    }
    memset(world->server.effects, 0, sizeof(world->server.effects));
}

/* More rounds than either side has buffers: each must come back. */
static void test_calls_together_cost_one_message_each_way(void)
{
    struct net_sim_config odds = calm();
    struct world world;

    open_world(&world, &odds);
    for (unsigned round = 0; round < 300; round++) {
        uint64_t before = messages(&world);

        start_together(&world, 0, TOGETHER);
        finish_all(&world, TOGETHER);
        CU_ASSERT_EQUAL_FATAL(messages(&world) - before, 2);
    }
    world_fini(&world);
}

static void test_a_call_alone_leaves_at_once(void)
{
    struct net_sim_config odds = calm();
    struct world world;
    uint64_t before;

    open_world(&world, &odds);
    before = messages(&world);
    start(&world, &calls[0], PROTO_OP_write, 0, NS_PER_SEC);
    CU_ASSERT_EQUAL(messages(&world), before + 1);
    finish_all(&world, 1);
    world_fini(&world);
}

static uint64_t count_losses(const struct net *net, uint64_t peer)
{
    return losses;
}

/* It would tell of RMA writes that may never have arrived. */
static void test_an_answer_does_not_outwait_its_connection(void)
{
    struct net_sim_config odds = calm();
    struct net_driver losing = net_sim;
    struct world world;
    uint64_t before;

    open_world(&world, &odds);
    losing.losses = count_losses;
    world.server.net->driver = &losing;
    net_sim_actor_remove(world.fabric, &world);
    start_together(&world, 0, 2);
    while (ntaken < 2)
        net_sim_step(world.fabric, UINT64_MAX);
    before = messages(&world);
    rpc_set_burst(world.server.rpc, true);
    serve(&world.server, taken[--ntaken]);
    losses++;
    rpc_set_burst(world.server.rpc, false);
    CU_ASSERT_EQUAL(messages(&world), before);
    net_sim_actor_add(world.fabric, answer_taken, &world);
    finish_all(&world, 2);
    world_fini(&world);
}

static void test_every_call_of_a_bundle_takes_effect_once(void)
{
    struct net_sim_config odds = calm();
    struct world world;
    struct rng rng;

    for (unsigned round = 0; round < 20; round++) {
        odds.seed = seed + round;
        odds.drop_percent = odds.duplicate_percent = round;
        odds.flip_percent = round;
        odds.reorder_percent = 2 * round;
        rng_init(&rng, odds.seed);
        open_world(&world, &odds);
        for (unsigned from = 0, to; from < CALLS; from = to) {
            to = from + 1 + (unsigned)rng_below(&rng, CALLS - from);
            start_together(&world, from, to);
            finish(&world, &calls[from]);
        }
        finish_all(&world, CALLS);
        world_fini(&world);
    }
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_calls_together_cost_one_message_each_way),
        UNIT_TEST(test_a_call_alone_leaves_at_once),
        UNIT_TEST(test_an_answer_does_not_outwait_its_connection),
        UNIT_TEST(test_every_call_of_a_bundle_takes_effect_once),
    };

    take_seed(argc, argv);
    return UNIT_MAIN("bundle", tests);
}
