/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * How a client joins a server, and what is refused: other clusters and versions,
 * requests before the join, and garbage.
 */
#include "proto/wire.h"
#include "rpc/internal.h"
#include "tests/rpc/world_fixture.h"

static void test_another_cluster_is_refused(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;

    world_init(&world, &odds);
    /* Both share the map: change what the client will say. */
    start(&world, &tracked, PROTO_OP_ping, 0, 5 * NS_PER_SEC);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    stop_server(&world);
    {
        struct cluster other = *world.cluster;
        struct cluster *kept = world.cluster;

        other.id++;
        world.cluster = &other;
        start_server(&world, 3);
        world.cluster = kept;
        start(&world, &tracked, PROTO_OP_ping, 0, 5 * NS_PER_SEC);
        finish(&world, &tracked);
        CU_ASSERT_EQUAL(tracked.rc, -ERR_CLUSTER);
        CU_ASSERT(strstr(tracked.call.text, "s1") != NULL);
        world_fini(&world);
    }
}

static void test_another_list_of_targets_is_refused(void)
{
    struct net_sim_config odds = calm();
    struct cluster other, *kept;
    struct tracked tracked;
    struct world world;

    world_init(&world, &odds);
    stop_server(&world);
    kept = world.cluster;
    other = *kept;
    members_set(&other.members, other.id, (const uint16_t[]){1, 9}, 2);
    world.cluster = &other;
    start_server(&world, 3);
    world.cluster = kept;
    start(&world, &tracked, PROTO_OP_write, 0, 5 * NS_PER_SEC);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, -ERR_CLUSTER);
    CU_ASSERT_PTR_NOT_NULL(strstr(tracked.call.text, "has target 9"));
    CU_ASSERT_EQUAL(world.server.effects[0], 0);
    world_fini(&world);
}

/* A server of another version: answers every HELLO with its own. */
struct stranger {
    struct net *net;
    struct net_op op;
    uint8_t answer[PROTO_HEADER_SIZE];
    bool is_asked;
    uint16_t version; /* that it says */
};

static void stranger_sent(struct net_op *op, int rc)
{
}

static void stranger_receive(void *ctx, struct net *net, void *buffer,
                             size_t len)
{
    struct stranger *stranger = ctx;
    struct proto_header header;
    union proto_req req;
    uint64_t peer;

    if (!stranger->is_asked && proto_header_decode(buffer, len, &header) == 0 &&
        proto_req_decode(header.opcode, (uint8_t *)buffer + PROTO_HEADER_SIZE,
                         header.body, &req) == 0 &&
        net_peer_insert(net, req.hello.name.data, req.hello.name.len, &peer) ==
            0) {
        stranger->is_asked = true;
        header.version = stranger->version;
        header.flags = PROTO_FLAG_REPLY;
        header.status = PROTO_STATUS_VERSION;
        header.body = 0;
        proto_header_encode(&header, stranger->answer);
        stranger->op.done = stranger_sent;
        net_send(net, &stranger->op, peer, stranger->answer,
                 sizeof(stranger->answer), NULL);
    }
    net_release(net, buffer);
}

static int stranger_turn(void *ctx)
{
    return net_poll(((struct stranger *)ctx)->net);
}

static void expect_both_versions(uint16_t version)
{
    struct net_sim_config odds = calm();
    struct stranger stranger = {.version = version};
    char text[64];
    struct tracked tracked;
    struct world world;
    struct net_config config = {.provider = "sim",
                                .node = "sim",
                                .service = "t1",
                                .message_max = PROTO_MESSAGE_MAX,
                                .receives = 4,
                                .recv = stranger_receive,
                                .recv_ctx = &stranger};

    world_init(&world, &odds);
    stop_server(&world);
    config.clock = &world.clock.clock;
    config.fabric = world.fabric;
    CU_ASSERT_EQUAL_FATAL(net_open(&net_sim, &config, &stranger.net), 0);
    net_sim_actor_add(world.fabric, stranger_turn, &stranger);
    start(&world, &tracked, PROTO_OP_ping, 0, 5 * NS_PER_SEC);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, -ERR_VERSION);
    snprintf(text, sizeof(text), "version %u, this client %u", version,
             PROTO_VERSION);
    CU_ASSERT(strstr(tracked.call.text, text) != NULL);
    net_sim_actor_remove(world.fabric, &stranger);
    net_close(stranger.net);
    start_server(&world, 4);
    world_fini(&world);
}

static void test_a_client_names_both_versions(void)
{
    expect_both_versions(PROTO_VERSION - 1);
    expect_both_versions(PROTO_VERSION + 1);
}

static struct proto_header last_answer;

static void note_answer(void *ctx, struct net *net, void *buffer, size_t len)
{
    proto_header_decode(buffer, len, &last_answer);
    net_release(net, buffer);
}

static void expect_version_answer(uint16_t version)
{
    struct net_sim_config odds = calm();
    struct net_config config = {.provider = "sim",
                                .node = "sim",
                                .message_max = PROTO_MESSAGE_MAX,
                                .receives = 4,
                                .recv = note_answer};
    struct proto_header header = {.magic = PROTO_MAGIC,
                                  .version = version,
                                  .opcode = PROTO_OP_hello,
                                  .target = 1,
                                  .request = 1};
    uint8_t message[512], name[NET_NAME_MAX];
    size_t name_len = sizeof(name), len;
    union proto_req req = {};
    struct net_op op = {.done = stranger_sent};
    struct world world;
    struct net *net;
    uint64_t peer;
    int i;

    world_init(&world, &odds);
    config.clock = &world.clock.clock;
    config.fabric = world.fabric;
    CU_ASSERT_EQUAL_FATAL(net_open(&net_sim, &config, &net), 0);
    CU_ASSERT_EQUAL(net_name(net, name, &name_len), 0);
    req.hello.name = (struct proto_bytes){name, (uint32_t)name_len};
    CU_ASSERT_EQUAL(proto_req_encode(PROTO_OP_hello, &req,
                                     message + PROTO_HEADER_SIZE,
                                     sizeof(message) - PROTO_HEADER_SIZE, &len),
                    0);
    header.body = (uint32_t)len;
    proto_header_encode(&header, message);
    CU_ASSERT_EQUAL(net_peer_resolve(net, "sim", "t1", &peer), 0);
    CU_ASSERT_EQUAL(
        net_send(net, &op, peer, message, PROTO_HEADER_SIZE + len, NULL), 0);
    memset(&last_answer, 0, sizeof(last_answer));
    for (i = 0; i < 100; i++) {
        net_poll(net);
        net_sim_step(world.fabric, world.clock.now_ns + NS_PER_MS);
    }
    CU_ASSERT_EQUAL(last_answer.status, PROTO_STATUS_VERSION);
    CU_ASSERT_EQUAL(last_answer.version, PROTO_VERSION);
    net_close(net);
    world_fini(&world);
}

/* A client that makes its messages by hand. */
struct by_hand {
    struct net *net;
    uint64_t peer;
    struct net_op op;
    uint8_t message[512];
};

static void send_by_hand(struct world *world, struct by_hand *client,
                         struct proto_header header, const union proto_req *req)
{
    size_t len;
    int i;

    header.magic = PROTO_MAGIC;
    header.version = PROTO_VERSION;
    header.target = 1;
    CU_ASSERT_EQUAL(proto_req_encode(
                        header.opcode, req, client->message + PROTO_HEADER_SIZE,
                        sizeof(client->message) - PROTO_HEADER_SIZE, &len),
                    0);
    header.body = (uint32_t)len;
    proto_header_encode(&header, client->message);
    client->op.done = stranger_sent;
    memset(&last_answer, 0, sizeof(last_answer));
    CU_ASSERT_EQUAL(net_send(client->net, &client->op, client->peer,
                             client->message, PROTO_HEADER_SIZE + len, NULL),
                    0);
    for (i = 0; i < 100; i++) {
        net_poll(client->net);
        net_sim_step(world->fabric, world->clock.now_ns + NS_PER_MS);
    }
}

/* The records of a JOIN, or of its answer, with only these features. */
static struct proto_bytes with_features(uint64_t features)
{
    static uint8_t more[12] = {6, 0, 8, 0};

    wire_put_u64(&(struct wire_out){more + 4, more + sizeof(more)}, features);
    return (struct proto_bytes){more, sizeof(more)};
}

/* Say HELLO, and send a PING before and after a JOIN. @return the JOIN's code. */
static int join_with(uint64_t features)
{
    struct net_sim_config odds = calm();
    struct net_config config = {.provider = "sim",
                                .node = "sim",
                                .message_max = PROTO_MESSAGE_MAX,
                                .receives = 4,
                                .recv = note_answer};
    struct by_hand client = {.peer = 0};
    uint8_t name[NET_NAME_MAX];
    size_t name_len = sizeof(name);
    union proto_req req = {};
    struct world world;
    uint64_t session;
    int rc;

    world_init(&world, &odds);
    config.clock = &world.clock.clock;
    config.fabric = world.fabric;
    CU_ASSERT_EQUAL_FATAL(net_open(&net_sim, &config, &client.net), 0);
    CU_ASSERT_EQUAL(net_name(client.net, name, &name_len), 0);
    CU_ASSERT_EQUAL(net_peer_resolve(client.net, "sim", "t1", &client.peer), 0);
    req.hello.name = (struct proto_bytes){name, (uint32_t)name_len};
    req.hello.client = 4711;
    req.hello.cluster = world.cluster->id;
    req.hello.target = 1;
    send_by_hand(&world, &client,
                 (struct proto_header){.opcode = PROTO_OP_hello, .request = 1},
                 &req);
    session = last_answer.session;
    CU_ASSERT_NOT_EQUAL(session, 0);

    memset(&req, 0, sizeof(req));
    send_by_hand(&world, &client,
                 (struct proto_header){
                     .opcode = PROTO_OP_ping, .request = 1, .session = session},
                 &req);
    CU_ASSERT_EQUAL(last_answer.opcode, 0); /* there was none */

    req.join.cluster = world.cluster->id;
    req.join.targets = (struct proto_bytes){world.cluster->members.targets,
                                            world.cluster->members.len};
    req.join.more = with_features(features);
    send_by_hand(&world, &client,
                 (struct proto_header){
                     .opcode = PROTO_OP_join, .request = 2, .session = session},
                 &req);
    CU_ASSERT_EQUAL(last_answer.opcode, PROTO_OP_join);
    rc = proto_status_code(last_answer.status);

    memset(&req, 0, sizeof(req));
    send_by_hand(&world, &client,
                 (struct proto_header){
                     .opcode = PROTO_OP_ping, .request = 1, .session = session},
                 &req);
    CU_ASSERT_EQUAL(last_answer.opcode == PROTO_OP_ping &&
                        last_answer.status == PROTO_STATUS_OK,
                    rc == 0);
    net_close(client.net);
    world_fini(&world);
    return rc;
}

static void test_nothing_is_served_before_join(void)
{
    CU_ASSERT_EQUAL(join_with(PROTO_FEATURES_FLOOR), 0);
}

static void test_a_caller_that_lacks_a_bit_of_the_floor_is_refused(void)
{
    for (unsigned bit = 0; bit < 64; bit++)
        CU_ASSERT_EQUAL(join_with(~(1ull << bit)),
                        PROTO_FEATURES_FLOOR >> bit & 1 ? -EACCES : 0);
}

static void test_a_server_below_the_floor_is_refused_with_the_remedy(void)
{
    const union proto_rep rep = {
        .join.more = with_features(PROTO_FEATURES_FLOOR & ~(1ull << 55))};
    struct proto_header header = {.opcode = PROTO_OP_join, .target = 1};
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct rpc_link *link;
    struct world world;
    uint8_t body[64];
    size_t len;

    world_init(&world, &odds);
    link = &world.client->links[0];
    start(&world, &tracked, PROTO_OP_write, 5, 30 * NS_PER_SEC);
    for (int i = 0; i < 100 && link->state != LINK_JOIN; i++) {
        net_sim_step(world.fabric, world.clock.now_ns + NS_PER_MS);
        rpc_poll(world.client);
    }
    CU_ASSERT_EQUAL(
        proto_rep_encode(PROTO_OP_join, &rep, body, sizeof(body), &len), 0);
    header.body = (uint32_t)len;
    header.request = link->hello_number;
    header.session = link->session;
    link_receive(world.client, &header, 0, body);
    CU_ASSERT_EQUAL(tracked.rc, -ERR_VERSION);
    CU_ASSERT_PTR_NOT_NULL(strstr(tracked.call.text, "upgrade the servers"));
    CU_ASSERT_EQUAL(world.server.effects[5], 0);
    world_fini(&world);
}

static void test_strangers_keep_nobody_out(void)
{
    struct net_sim_config odds = calm();
    struct net_config config = {.provider = "sim",
                                .node = "sim",
                                .message_max = PROTO_MESSAGE_MAX,
                                .receives = 4,
                                .recv = note_answer};
    struct by_hand client = {.peer = 0};
    uint8_t name[NET_NAME_MAX];
    size_t name_len = sizeof(name);
    union proto_req req = {};
    struct tracked tracked;
    struct world world;

    world_init(&world, &odds);
    config.clock = &world.clock.clock;
    config.fabric = world.fabric;
    CU_ASSERT_EQUAL_FATAL(net_open(&net_sim, &config, &client.net), 0);
    CU_ASSERT_EQUAL(net_name(client.net, name, &name_len), 0);
    CU_ASSERT_EQUAL(net_peer_resolve(client.net, "sim", "t1", &client.peer), 0);
    req.hello.name = (struct proto_bytes){name, (uint32_t)name_len};
    req.hello.cluster = world.cluster->id;
    req.hello.target = 1;
    for (req.hello.client = 1000; req.hello.client < 1008; req.hello.client++) {
        send_by_hand(
            &world, &client,
            (struct proto_header){.opcode = PROTO_OP_hello, .request = 1},
            &req);
        CU_ASSERT_EQUAL(last_answer.status, PROTO_STATUS_OK);
    }
    start(&world, &tracked, PROTO_OP_ping, 0, 30 * NS_PER_SEC);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    net_close(client.net);
    world_fini(&world);
}

static void test_a_server_answers_another_version(void)
{
    expect_version_answer(PROTO_VERSION - 1);
    expect_version_answer(PROTO_VERSION + 1);
}

static void sent_garbage(struct net_op *op, int rc)
{
}

static void test_garbage_does_not_disturb(void)
{
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;
    static uint8_t garbage[2000];
    struct net_op op[100];
    struct rng rng;
    uint64_t peer;
    unsigned i, j;

    world_init(&world, &odds);
    rng_init(&rng, seed);
    CU_ASSERT_EQUAL_FATAL(net_peer_resolve(world.net, "sim", "t1", &peer), 0);
    for (i = 0; i < 100; i++) {
        for (j = 0; j < sizeof(garbage); j++)
            garbage[j] = (uint8_t)rng_next(&rng);
        if (i % 2) { /* ours at first sight */
            struct proto_header header = {.magic = PROTO_MAGIC,
                                          .version = PROTO_VERSION,
                                          .opcode = (uint16_t)(i % 40),
                                          .flags = i % 3 == 0,
                                          .session = rng_next(&rng),
                                          .target = 1,
                                          .body = sizeof(garbage) - 64};
            proto_header_encode(&header, garbage);
        }
        memset(&op[i], 0, sizeof(op[i]));
        op[i].done = sent_garbage;
        while (net_send(world.net, &op[i], peer, garbage, sizeof(garbage),
                        NULL) == -EAGAIN)
            net_sim_step(world.fabric, world.clock.now_ns + NS_PER_MS);
        net_sim_step(world.fabric, world.clock.now_ns + NS_PER_MS);
    }
    start(&world, &tracked, PROTO_OP_write, 3, 60 * NS_PER_SEC);
    finish(&world, &tracked);
    CU_ASSERT_EQUAL(tracked.rc, 0);
    CU_ASSERT_EQUAL(world.server.effects[3], 1);
    CU_ASSERT(world.server.counters.value[COUNTER_malformed] > 0);
    world_fini(&world);
}

static unsigned nasked;

static int encode_nothing(const struct auth_bond *bond, uint8_t *credential,
                          size_t room, size_t *len_out, char *text)
{
    (void)bond;
    (void)credential;
    (void)room;
    (void)len_out;
    nasked++;
    snprintf(text, AUTH_TEXT_MAX, "nobody signs");
    return -EACCES;
}

/* It may take seconds to fail, and there are many targets. */
static void test_who_gives_no_credential_is_left_alone_for_a_second(void)
{
    static const struct auth_driver away = {.encode = encode_nothing};
    struct net_sim_config odds = calm();
    struct tracked tracked;
    struct world world;
    struct rpc_config config = {
        .clock = &world.clock.clock, .client = 8, .auth = &away};

    world_init(&world, &odds);
    rpc_destroy(&world.client);
    world.cluster->auth.kind = AUTH_MUNGE;
    memset(world.cluster->auth.key, '0', AUTH_KEY_SIZE - 1);
    config.net = world.net;
    config.cluster = world.cluster;
    CU_ASSERT_EQUAL_FATAL(rpc_create(&config, &world.client), 0);
    nasked = 0;
    for (unsigned i = 0; i < 10; i++) {
        if (i == 5)
            world.clock.now_ns += 2 * NS_PER_SEC;
        start(&world, &tracked, PROTO_OP_write, 5, 30 * NS_PER_SEC);
        finish(&world, &tracked);
        CU_ASSERT_EQUAL(tracked.rc, -EACCES);
        CU_ASSERT_STRING_EQUAL(tracked.call.text, "nobody signs");
        CU_ASSERT_EQUAL(nasked, i < 5 ? 1 : 2);
    }
    CU_ASSERT_EQUAL(world.server.effects[5], 0);
    world_fini(&world);
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_another_cluster_is_refused),
        UNIT_TEST(test_another_list_of_targets_is_refused),
        UNIT_TEST(test_nothing_is_served_before_join),
        UNIT_TEST(test_a_caller_that_lacks_a_bit_of_the_floor_is_refused),
        UNIT_TEST(test_a_server_below_the_floor_is_refused_with_the_remedy),
        UNIT_TEST(test_strangers_keep_nobody_out),
        UNIT_TEST(test_a_client_names_both_versions),
        UNIT_TEST(test_a_server_answers_another_version),
        UNIT_TEST(test_garbage_does_not_disturb),
        UNIT_TEST(test_who_gives_no_credential_is_left_alone_for_a_second),
    };

    take_seed(argc, argv);
    return UNIT_MAIN("join", tests);
}
