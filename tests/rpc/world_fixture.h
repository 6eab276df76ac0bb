/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A client and a server on the simulated fabric, for the tests of rpc.
 */
#ifndef TESTS_RPC_WORLD_FIXTURE_H
#define TESTS_RPC_WORLD_FIXTURE_H

#include "base/err.h"
#include "base/rng.h"
#include "doubles/auth.h"
#include "doubles/net/sim.h"
#include "proto/counters.h"
#include "proto/status.h"
#include "rpc/rpc.h"
#include "tests/base/unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CALLS 400

static uint64_t seed = 1;

static const char yaml[] = "cluster: c0ffee\n"
                           "servers:\n"
                           "  - name: s1\n"
                           "    node: sim\n"
                           "    targets:\n"
                           "      - id: 1\n"
                           "        service: t1\n"
                           "        directory: /nowhere\n";

/* A server that counts how often each write takes effect. */
struct server {
    struct net *net;
    struct rpc *rpc;
    struct counters counters;
    unsigned effects[CALLS];
    struct rpc_request *held; /* when holding: not answered */
    bool is_holding;
    bool is_slow;         /* syncs are held */
    unsigned refuse_busy; /* answer so many with "busy" */
};

struct world {
    struct clock_virtual clock;
    struct net_sim_fabric *fabric;
    struct cluster *cluster;
    struct server server;
    struct net *net;
    struct rpc *client;
    const struct auth_secret *secret; /* for the server's next start */
};

static inline void serve(void *ctx, struct rpc_request *request)
{
    struct server *server = ctx;
    union proto_rep rep = {};

    if (server->is_holding ||
        (server->is_slow && request->opcode == PROTO_OP_obj_sync)) {
        server->held = request;
        return;
    }
    if (server->refuse_busy > 0) {
        server->refuse_busy--;
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
        return;
    }
    if (request->opcode == PROTO_OP_unlink) {
        rpc_reply(request, -ENOENT, NULL, "no such name");
        return;
    }
    if (request->opcode == PROTO_OP_write) {
        server->effects[request->body.write.ino]++;
        rep.write.bytes = request->body.write.ino;
    }
    rpc_reply(request, 0, &rep, NULL);
}

static inline int server_turn(void *ctx)
{
    struct server *server = ctx;

    return server->rpc == NULL ? 0 : rpc_poll(server->rpc);
}

static inline void open_net(struct world *world, const char *service,
                            struct rpc **slot, struct net **net_out)
{
    struct net_config config = {.provider = "sim",
                                .node = "sim",
                                .service = service,
                                .message_max = PROTO_MESSAGE_MAX,
                                .receives = 256,
                                .recv = rpc_receive,
                                .recv_ctx = slot,
                                .clock = &world->clock.clock,
                                .fabric = world->fabric};

    CU_ASSERT_EQUAL_FATAL(net_open(&net_sim, &config, net_out), 0);
}

static inline void wake(void *ctx)
{
}

static inline void start_server(struct world *world, uint64_t boot)
{
    struct server *server = &world->server;
    struct rpc_config config = {.clock = &world->clock.clock,
                                .cluster = world->cluster,
                                .client = 99,
                                .secret = world->secret,
                                .auth = &auth_sim,
                                .wake = wake,
                                .serve = serve,
                                .serve_ctx = server,
                                .target = 1,
                                .boot = boot,
                                .requests_max = 32,
                                .sessions_max = 8,
                                .replies_bytes = 1u << 20,
                                .counters = &server->counters};

    open_net(world, "t1", &server->rpc, &server->net);
    config.net = server->net;
    CU_ASSERT_EQUAL_FATAL(rpc_create(&config, &server->rpc), 0);
    net_sim_actor_add(world->fabric, server_turn, server);
}

static inline void stop_server(struct world *world)
{
    struct server *server = &world->server;

    net_sim_crash(world->fabric, server->net);
    net_sim_actor_remove(world->fabric, server);
    rpc_destroy(&server->rpc);
    net_close(server->net);
}

static inline void world_init(struct world *world,
                              const struct net_sim_config *odds)
{
    struct rpc_config config = {.clock = &world->clock.clock, .client = 7};
    char text[CLUSTER_TEXT_MAX];

    memset(world, 0, sizeof(*world));
    clock_virtual_init(&world->clock);
    CU_ASSERT_EQUAL_FATAL(net_sim_create(odds, &world->clock, &world->fabric),
                          0);
    CU_ASSERT_EQUAL_FATAL(
        cluster_parse(yaml, sizeof(yaml) - 1, "test", &world->cluster, text),
        0);
    start_server(world, 1);
    open_net(world, NULL, &world->client, &world->net);
    config.net = world->net;
    config.cluster = world->cluster;
    CU_ASSERT_EQUAL_FATAL(rpc_create(&config, &world->client), 0);
}

static inline void world_fini(struct world *world)
{
    stop_server(world);
    rpc_destroy(&world->client);
    net_close(world->net);
    cluster_destroy(&world->cluster);
    net_sim_destroy(&world->fabric);
}

static inline struct net_sim_config calm(void)
{
    struct net_sim_config config = {.seed = seed,
                                    .delay_min_ns = 10 * NS_PER_US,
                                    .delay_max_ns = 100 * NS_PER_US};

    return config;
}

struct tracked {
    struct rpc_call call;
    union proto_req req;
    int ended;
    int rc;
    uint64_t bytes;
};

static inline void ended(struct rpc_call *call, int rc,
                         const union proto_rep *rep)
{
    struct tracked *tracked = call->ctx;

    tracked->ended++;
    tracked->rc = rc;
    if (rc == 0 && call->opcode == PROTO_OP_write)
        tracked->bytes = rep->write.bytes;
}

static inline void start(struct world *world, struct tracked *tracked,
                         unsigned opcode, uint64_t ino, uint64_t timeout_ns)
{
    memset(tracked, 0, sizeof(*tracked));
    tracked->req.write.ino = ino;
    tracked->call.target = 1;
    tracked->call.opcode = (uint16_t)opcode;
    tracked->call.req = &tracked->req;
    tracked->call.deadline_ns = world->clock.now_ns + timeout_ns;
    tracked->call.done = ended;
    tracked->call.ctx = tracked;
    rpc_call_start(world->client, &tracked->call);
}

/* Run the world until the call has ended; bounded by virtual time. */
static inline void finish(struct world *world, struct tracked *tracked)
{
    uint64_t limit = world->clock.now_ns + 1000 * NS_PER_SEC;
    uint64_t timer;

    while (tracked->ended == 0 && world->clock.now_ns < limit) {
        if (rpc_poll(world->client) > 0)
            continue;
        timer = rpc_next_timer(world->client);
        net_wait(world->net, timer < limit ? timer : limit);
    }
    CU_ASSERT_EQUAL(tracked->ended, 1);
}

static inline void take_seed(int argc, char **argv)
{
    seed = argc > 1 ? strtoull(argv[1], NULL, 0) : unit_seed();
    printf("seed %llu\n", (unsigned long long)seed);
}

#endif
