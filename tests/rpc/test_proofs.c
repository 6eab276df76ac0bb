/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * When callers demand proofs of servers, and what a HELLO without a proof can do
 * to a session. tests/auth/test_stand_in.sh has the relays.
 */
#include "rpc/internal.h"
#include "tests/rpc/world_fixture.h"

#define WAIT_NS (20 * NS_PER_SEC)

static const struct auth_secret ours = {"of the cluster"},
                                other = {"of another"};

static void restart_server(struct world *world,
                           const struct auth_secret *secret)
{
    stop_server(world);
    world->secret = secret;
    start_server(world, 2);
}

/* Replace the client by one with the same number and a new endpoint. */
static void new_client(struct world *world, const struct auth_secret *secret)
{
    struct rpc_config config = {.clock = &world->clock.clock,
                                .cluster = world->cluster,
                                .client = 7,
                                .secret = secret,
                                .auth = &auth_sim};

    rpc_destroy(&world->client);
    net_close(world->net);
    open_net(world, NULL, &world->client, &world->net);
    config.net = world->net;
    CU_ASSERT_EQUAL_FATAL(rpc_create(&config, &world->client), 0);
}

/* @param key_of  the secret whose key the map names; or NULL. */
static void begin(struct world *world, enum auth_kind kind,
                  const struct auth_secret *key_of)
{
    struct net_sim_config odds = calm();
    struct auth_signer signer;

    world_init(world, &odds);
    world->cluster->auth.kind = kind;
    if (key_of != NULL) {
        auth_signer_init(&signer, key_of);
        memcpy(world->cluster->auth.key, signer.key, AUTH_KEY_SIZE);
    }
    auth_sim_be(&(struct cred){.uid = 1001, .gid = 1001});
    restart_server(world, &ours);
    new_client(world, kind == AUTH_SECRET ? &ours : NULL);
}

static int write_once(struct world *world, struct tracked *tracked,
                      uint64_t ino)
{
    start(world, tracked, PROTO_OP_write, ino, WAIT_NS);
    finish(world, tracked);
    return tracked->rc;
}

static void pass_time(struct world *world, uint64_t ns)
{
    uint64_t until_ns = world->clock.now_ns + ns;

    while (world->clock.now_ns < until_ns)
        net_sim_step(world->fabric, until_ns);
}

static void test_a_user_refuses_a_server_with_another_key(void)
{
    struct tracked tracked;
    struct world world;

    begin(&world, AUTH_MUNGE, &other);
    CU_ASSERT_EQUAL(write_once(&world, &tracked, 1), -EACCES);
    CU_ASSERT_PTR_NOT_NULL(strstr(tracked.call.text, "does not prove"));
    CU_ASSERT_EQUAL(world.server.effects[1], 0);
    restart_server(&world, &other);
    CU_ASSERT_EQUAL(write_once(&world, &tracked, 1), 0);
    world_fini(&world);
}

static void test_only_the_secret_makes_up_for_a_missing_key(void)
{
    struct tracked tracked;
    struct world world;

    begin(&world, AUTH_MUNGE, NULL);
    CU_ASSERT(world.server.rpc->demands_proof);
    CU_ASSERT_EQUAL(write_once(&world, &tracked, 1), -EACCES);
    CU_ASSERT_PTR_NOT_NULL(strstr(tracked.call.text, "capstan secret --key"));
    CU_ASSERT_EQUAL(world.server.effects[1], 0);
    world_fini(&world);

    begin(&world, AUTH_SECRET, NULL);
    CU_ASSERT(world.client->demands_proof);
    CU_ASSERT_EQUAL(write_once(&world, &tracked, 1), 0);
    restart_server(&world, &other);
    CU_ASSERT_NOT_EQUAL(write_once(&world, &tracked, 2), 0);
    CU_ASSERT_EQUAL(world.server.effects[2], 0);
    restart_server(&world, &ours);
    CU_ASSERT_EQUAL(write_once(&world, &tracked, 3), 0);
    world_fini(&world);
}

static void test_a_hello_without_a_proof_learns_and_changes_nothing(void)
{
    struct world world, stranger;
    struct tracked tracked;
    uint64_t session, nsent, nresent;
    struct rpc_config config = {.client = 7, .secret = &other};

    begin(&world, AUTH_SECRET, &ours);
    CU_ASSERT_EQUAL(write_once(&world, &tracked, 1), 0);
    session = world.client->links[0].session;

    stranger = world;
    open_net(&world, NULL, &stranger.client, &stranger.net);
    config.net = stranger.net;
    config.clock = &world.clock.clock;
    config.cluster = world.cluster;
    CU_ASSERT_EQUAL_FATAL(rpc_create(&config, &stranger.client), 0);
    stranger.client->links[0].next_number = 1000; /* its floor */
    start(&stranger, &tracked, PROTO_OP_write, 2, WAIT_NS);
    for (int i = 0; i < 100 && tracked.ended == 0; i++) {
        rpc_poll(stranger.client);
        pass_time(&world, NS_PER_MS);
    }
    CU_ASSERT_EQUAL(tracked.rc, -EACCES);
    CU_ASSERT_NOT_EQUAL(stranger.client->links[0].session, 0);
    CU_ASSERT_NOT_EQUAL(stranger.client->links[0].session, session);

    CU_ASSERT_EQUAL(write_once(&world, &tracked, 3), 0);
    rpc_call_counts(world.client, &nsent, &nresent);
    CU_ASSERT_EQUAL(nresent, 0);
    pass_time(&world, 5 * NS_PER_SEC);
    rpc_poll(world.server.rpc);
    CU_ASSERT_EQUAL(world.server.rpc->nsessions, 1);
    rpc_destroy(&stranger.client);
    net_close(stranger.net);
    world_fini(&world);
}

/* The new client stands for the old one, which has not got its answer. */
static void test_a_repeat_from_a_new_endpoint_takes_effect_once(void)
{
    for (enum auth_kind kind = AUTH_SECRET; kind <= AUTH_MUNGE; kind++) {
        struct tracked tracked;
        struct world world;
        uint64_t session;

        begin(&world, kind, &ours);
        CU_ASSERT_EQUAL(write_once(&world, &tracked, 5), 0);
        session = world.client->links[0].session;
        new_client(&world, kind == AUTH_SECRET ? &ours : NULL);
        CU_ASSERT_EQUAL(write_once(&world, &tracked, 5), 0);
        CU_ASSERT_EQUAL(tracked.bytes, 5);
        CU_ASSERT_EQUAL(world.server.effects[5], 1);
        CU_ASSERT_NOT_EQUAL(world.client->links[0].session, session);
        CU_ASSERT_EQUAL(world.server.rpc->nsessions, 1);
        world_fini(&world);
    }
}

/* The bytes of a read may have been lost with the earlier connection. */
static void test_a_request_of_an_earlier_endpoint_is_done_again(void)
{
    struct tracked tracked;
    struct world world;

    begin(&world, AUTH_SECRET, &ours);
    world.server.is_holding = true;
    for (int client = 0; client < 2; client++) {
        new_client(&world, &ours);
        start(&world, &tracked, PROTO_OP_ping, 0, WAIT_NS);
        for (int i = 0; i < 20; i++) {
            rpc_poll(world.client);
            pass_time(&world, NS_PER_MS);
        }
    }
    world.server.is_holding = false;
    rpc_reply(world.server.held, 0, &(union proto_rep){0}, NULL);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    CU_ASSERT_EQUAL(tracked.call.nbusy, 1);
    world_fini(&world);
}

static void count_requests(void *ctx, struct net *net, void *buffer, size_t len)
{
    struct proto_header header;

    CU_ASSERT_EQUAL(proto_header_decode(buffer, len, &header), 0);
    ((unsigned *)ctx)[header.opcode != PROTO_OP_hello]++;
    net_release(net, buffer);
}

static void test_no_request_follows_a_server_to_its_port(void)
{
    unsigned counts[2] = {0}; /* HELLO, and others */
    struct net_config config = {.provider = "sim",
                                .node = "sim",
                                .service = "t1",
                                .message_max = PROTO_MESSAGE_MAX,
                                .receives = 4,
                                .recv = count_requests,
                                .recv_ctx = counts};
    struct tracked tracked;
    struct world world;
    struct net *stand_in;

    begin(&world, AUTH_SECRET, &ours);
    CU_ASSERT_EQUAL(write_once(&world, &tracked, 1), 0);
    stop_server(&world);
    config.clock = &world.clock.clock;
    config.fabric = world.fabric;
    CU_ASSERT_EQUAL_FATAL(net_open(&net_sim, &config, &stand_in), 0);
    start(&world, &tracked, PROTO_OP_write, 2, WAIT_NS);
    for (int i = 0; i < 200; i++) {
        rpc_poll(world.client);
        net_poll(stand_in);
        pass_time(&world, 10 * NS_PER_MS);
    }
    CU_ASSERT(counts[0] > 0);
    CU_ASSERT_EQUAL(counts[1], 0);
    net_close(stand_in);
    start_server(&world, 3);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    world_fini(&world);
}

static void test_an_answer_before_the_proof_is_ignored(void)
{
    struct tracked tracked;
    struct rpc_link *link;
    struct world world;
    struct proto_header header = {.opcode = PROTO_OP_write,
                                  .flags = PROTO_FLAG_REPLY,
                                  .status = proto_status_of(-ENOENT),
                                  .request = 2,
                                  .session = 4711,
                                  .target = 1};

    begin(&world, AUTH_SECRET, &ours);
    CU_ASSERT_EQUAL(write_once(&world, &tracked, 1), 0);
    link = &world.client->links[0];
    start(&world, &tracked, PROTO_OP_write, 2, WAIT_NS);
    link->session = header.session; /* as after the answer to a HELLO */
    link_receive(world.client, &header, 0, (const uint8_t *)"");
    CU_ASSERT_EQUAL(tracked.ended, 0);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    world_fini(&world);
}

static void test_only_the_own_address_and_copy_are_taken(void)
{
    struct cluster_server server = {.node = "127.0.0.1", .rdma = "192.0.2.9"};
    const struct cluster_target own = {
        .copy = 1, .service = "7000", .server = &server};
    const struct {
        struct auth_challenge challenge;
        int rc;
    } rows[] = {
        {{.node = "127.0.0.1", .service = "7000"}, 0},
        {{.node = "192.0.2.9", .service = "7000", .place = 2}, 0},
        {{.node = "127.1", .service = "7000"}, 0},
        {{.node = "127.0.0.2", .service = "7000"}, -EACCES},
        {{.node = "127.0.0.1", .service = "70001"}, -EACCES},
        {{.node = "127.0.0.1", .service = "7000", .place = 1}, -EACCES},
    };
    struct auth_challenge endless = rows[0].challenge;
    char text[PROTO_TEXT_MAX];

    for (size_t i = 0; i < sizeof(rows) / sizeof(*rows); i++)
        CU_ASSERT_EQUAL(challenge_check(&own, "", &rows[i].challenge, text),
                        rows[i].rc);
    memset(endless.node, '1', sizeof(endless.node));
    CU_ASSERT_EQUAL(challenge_check(&own, "", &endless, text), -EACCES);
    CU_ASSERT_EQUAL(
        challenge_check(&own, rows[3].challenge.node, &rows[3].challenge, text),
        0);
    server.node = "0.0.0.0";
    CU_ASSERT_EQUAL(challenge_check(&own, "", &rows[3].challenge, text), 0);
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_user_refuses_a_server_with_another_key),
        UNIT_TEST(test_only_the_secret_makes_up_for_a_missing_key),
        UNIT_TEST(test_a_hello_without_a_proof_learns_and_changes_nothing),
        UNIT_TEST(test_a_repeat_from_a_new_endpoint_takes_effect_once),
        UNIT_TEST(test_a_request_of_an_earlier_endpoint_is_done_again),
        UNIT_TEST(test_no_request_follows_a_server_to_its_port),
        UNIT_TEST(test_an_answer_before_the_proof_is_ignored),
        UNIT_TEST(test_only_the_own_address_and_copy_are_taken),
    };

    take_seed(argc, argv);
    return UNIT_MAIN("proofs", tests);
}
