/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A server on tcp;ofi_rxm gives up a client that has stopped in the middle of a
 * transfer. It survives, its operations end, and a second client of the same host
 * keeps its connection. A client stops when nobody polls its endpoint.
 */
#include "base/err.h"
#include "base/rng.h"
#include "base/unit.h"
#include "tests/net/kit.h"

#include <fcntl.h>

#define PROVIDER "tcp;ofi_rxm"
#define LONG KIT_MESSAGE_MAX /* exceeds the buffers of two sockets */

struct client {
    struct kit_end end;
    uint64_t server; /* the peer by which it reaches the server */
    uint64_t peer;   /* the server's peer for it */
    struct net_remote remote;
    struct kit_call read, write, send;
    char memory[LONG];
    char fetched[LONG]; /* the server's buffer */
};

static struct kit_end server;
static struct client stopped, neighbour;
static bool server_calls; /* the server opens the connections */

static void on_done(struct net_op *op, int rc)
{
    struct kit_call *call = (struct kit_call *)op;

    call->nended++;
    call->rc = rc;
}

static struct net_op *begin(struct kit_call *call)
{
    *call = (struct kit_call){.op.done = on_done};
    return &call->op;
}

static void run(struct kit_end *end)
{
    uint64_t until_ns = clock_now(clock_real()) + 20 * NS_PER_MS;

    for (unsigned i = 0; i < 100 || clock_now(clock_real()) < until_ns; i++)
        net_poll(end->net);
}

static void greet(struct kit_end *from, struct kit_end *to, uint64_t peer)
{
    unsigned want = to->nreceived + 1;
    struct kit_call call;

    CU_ASSERT_EQUAL_FATAL(kit_send(from, to, &call, peer, "abcd", 4), 0);
    CU_ASSERT_FATAL(kit_until(from, to, &call.nended, 1));
    CU_ASSERT_EQUAL_FATAL(call.rc, 0);
    CU_ASSERT_FATAL(kit_until(from, to, &to->nreceived, want));
}

static void connect_client(struct client *client)
{
    struct net_mr *mr;

    CU_ASSERT_EQUAL_FATAL(kit_open(&client->end, PROVIDER, NULL, 1), 0);
    CU_ASSERT_EQUAL_FATAL(net_mr_reg(client->end.net, client->memory, LONG,
                                     NET_MEM_HOST,
                                     NET_REMOTE_READ | NET_REMOTE_WRITE, &mr),
                          0);
    net_mr_remote(client->end.net, mr, &client->remote);
    client->server = kit_peer(&client->end, &server);
    client->peer = kit_peer(&server, &client->end);
    if (server_calls)
        greet(&server, &client->end, client->peer);
    else
        greet(&client->end, &server, client->server);
}

/* Leave a read of the server half received. */
static void read_half(struct client *client)
{
    uint64_t until_ns = clock_now(clock_real()) + KIT_DEADLINE_NS;

    client->memory[0] = client->memory[LONG - 1] = 1;
    client->fetched[0] = client->fetched[LONG - 1] = 0;
    CU_ASSERT_EQUAL_FATAL(net_read(server.net, begin(&client->read),
                                   client->peer, client->fetched, LONG, NULL,
                                   client->remote.addr, client->remote.key),
                          0);
    while (client->fetched[0] == 0 && clock_now(clock_real()) < until_ns) {
        net_poll(client->end.net);
        net_poll(server.net);
    }
    run(&server);
    CU_ASSERT_FATAL(client->fetched[0] == 1 && client->read.nended == 0);
}

/* The server has one receive buffer. */
static void start(void)
{
    static uint64_t count;
    char service[8];
    int rc = -EADDRINUSE;

    for (unsigned i = 0; i < 20 && rc == -EADDRINUSE; i++) {
        uint64_t lot = rng_mix((uint64_t)getpid() << 16 | ++count);

        snprintf(service, sizeof(service), "%u", 6100 + (unsigned)(lot % 1800));
        rc = kit_open(&server, PROVIDER, service, 1);
    }
    CU_ASSERT_EQUAL_FATAL(rc, 0);
    connect_client(&stopped);
    connect_client(&neighbour);
    read_half(&neighbour);
}

static void close_all(void)
{
    net_close(server.net);
    net_close(stopped.end.net);
    net_close(neighbour.end.net);
}

/* The neighbour's read would fail if its connection had ended. */
static void finish(void)
{
    CU_ASSERT(kit_until(&server, &neighbour.end, &neighbour.read.nended, 1));
    CU_ASSERT(neighbour.read.rc == 0 && neighbour.fetched[LONG - 1] == 1);
    greet(&neighbour.end, &server, neighbour.server);
    close_all();
}

static void expect_lost(struct kit_call *call)
{
    CU_ASSERT_FATAL(kit_until(&server, NULL, &call->nended, 1));
    run(&server);
    CU_ASSERT(call->nended == 1 && call->rc == -ERR_LINK);
}

/* After a continued client has noticed the end, both directions work again. */
static void expect_return(void)
{
    run(&stopped.end);
    run(&stopped.end);
    greet(&server, &stopped.end, stopped.peer);
    greet(&stopped.end, &server, stopped.server);
}

static void test_reset_in_a_read(void)
{
    start();
    read_half(&stopped);
    net_reset(server.net, stopped.peer);
    expect_lost(&stopped.read);
    expect_return();
    finish();
}

static unsigned count_descriptors(void)
{
    unsigned count = 0;

    for (int fd = 0; fd < 4096; fd++)
        count += fcntl(fd, F_GETFD) != -1;
    return count;
}

static void test_removal_in_a_read_leaves_no_descriptor(void)
{
    unsigned before = count_descriptors();

    start();
    read_half(&stopped);
    net_peer_remove(server.net, stopped.peer);
    expect_lost(&stopped.read);
    finish();
    CU_ASSERT_EQUAL(count_descriptors(), before);
}

static void test_a_peer_that_is_added_again_gets_a_new_connection(void)
{
    start();
    read_half(&stopped);
    net_peer_remove(server.net, stopped.peer);
    stopped.peer = kit_peer(&server, &stopped.end);
    CU_ASSERT_EQUAL_FATAL(
        kit_send(&server, NULL, &stopped.send, stopped.peer, "soon", 4), 0);
    CU_ASSERT(kit_until(&server, NULL, &stopped.read.nended, 1));
    CU_ASSERT(stopped.read.rc == -ERR_LINK && stopped.send.nended == 0);
    CU_ASSERT(kit_until(&server, &stopped.end, &stopped.send.nended, 1));
    CU_ASSERT_EQUAL(stopped.send.rc, 0);
    expect_return();
    finish();
}

static void test_removal_with_a_full_socket(void)
{
    start();
    read_half(&stopped);
    CU_ASSERT_EQUAL_FATAL(net_write(server.net, begin(&stopped.write),
                                    stopped.peer, neighbour.memory, LONG, NULL,
                                    stopped.remote.addr, stopped.remote.key),
                          0);
    run(&server);
    net_peer_remove(server.net, stopped.peer);
    expect_lost(&stopped.read);
    expect_lost(&stopped.write);
    finish();
}

/* The provider fetches a long message by a read of its own. */
static void send_half(struct kit_end *from, struct kit_end *to, uint64_t peer)
{
    unsigned nreceived = to->nreceived;

    CU_ASSERT_EQUAL_FATAL(
        kit_send(from, NULL, &stopped.send, peer, stopped.memory, LONG), 0);
    run(to);
    run(from);
    run(to);
    CU_ASSERT_EQUAL_FATAL(to->nreceived, nreceived);
}

static void test_removal_in_a_message_frees_its_buffer(void)
{
    start();
    send_half(&stopped.end, &server, stopped.server);
    net_peer_remove(server.net, stopped.peer);
    finish();
}

static void test_close_in_a_read(void)
{
    start();
    read_half(&stopped);
    close_all();
    CU_ASSERT(stopped.read.nended == 0 && neighbour.read.nended == 0);
}

static void test_close_of_a_client_in_a_message(void)
{
    start();
    send_half(&server, &stopped.end, stopped.peer);
    close_all();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_reset_in_a_read),
        UNIT_TEST(test_removal_in_a_read_leaves_no_descriptor),
        UNIT_TEST(test_a_peer_that_is_added_again_gets_a_new_connection),
        UNIT_TEST(test_removal_with_a_full_socket),
        UNIT_TEST(test_removal_in_a_message_frees_its_buffer),
        UNIT_TEST(test_close_in_a_read),
        UNIT_TEST(test_close_of_a_client_in_a_message),
    };
    int rc;

    net_prepare_server(PROVIDER);
    if (!kit_has(PROVIDER)) {
        printf("skipped: fabric provider %s is not available\n", PROVIDER);
        return UNIT_SKIPPED;
    }
    rc = UNIT_MAIN("connections that clients have opened", tests);
    server_calls = true;
    return rc != 0 ? rc
                   : UNIT_MAIN("connections that the server has opened", tests);
}
