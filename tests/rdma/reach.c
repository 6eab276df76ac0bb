/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * reach ADDRESS: which memory can a peer reach over verbs, if it knows key and
 * address? Two endpoints of this process try, and each attempt has its own pair,
 * since a refusal breaks the connection.
 */
#include "base/rdma.h"
#include "net/net.h"
#include "proto/proto.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BYTES 4096u

struct attempt {
    const char *what;
    unsigned access;
    size_t offset;
    bool is_write, is_closed, arrives;
};

static const struct attempt attempts[] = {
    {"read what is offered", NET_REMOTE_READ, .arrives = true},
    {"write what is offered", NET_REMOTE_WRITE, .is_write = true,
     .arrives = true},
    {"read local buffers", NET_LOCAL, .arrives = false},
    {"write local buffers", NET_LOCAL, .is_write = true},
    {"read what is offered for writing", NET_REMOTE_WRITE, .arrives = false},
    {"write what is offered for reading", NET_REMOTE_READ, .is_write = true},
    {"read behind the offer", NET_REMOTE_READ, .offset = BYTES},
    {"read after the transfer", NET_REMOTE_READ, .is_closed = true},
};

static struct net *owner, *stranger;
static char owned[2 * BYTES], own[PROTO_MESSAGE_MAX];
static bool is_done, has_received;

static void must(bool is_so, const char *otherwise)
{
    if (!is_so) {
        puts(otherwise);
        exit(1);
    }
}

static void on_recv(void *ctx, struct net *net, void *buffer, size_t len)
{
    has_received = len == sizeof(own) && memcmp(buffer, own, len) == 0;
    net_release(net, buffer);
}

static void on_done(struct net_op *op, int rc)
{
    is_done = true;
}

static void await(const bool *flag)
{
    while (!*flag) {
        net_poll(owner);
        net_poll(stranger);
    }
}

/* Open both endpoints, and pass the longest message. @return the owner. */
static uint64_t connect_pair(const char *address, struct net_mr **mr_out)
{
    const struct net_config config = {.provider = RDMA_PROVIDER,
                                      .node = address,
                                      .message_max = PROTO_MESSAGE_MAX,
                                      .receives = 2,
                                      .recv = on_recv,
                                      .clock = clock_real()};
    struct net_op op = {.done = on_done};
    char name[NET_NAME_MAX];
    size_t len = sizeof(name);
    uint64_t peer = NET_PEER_NONE;

    is_done = has_received = false;
    must(net_open(&net_ofi, &config, &owner) == 0 &&
             net_open(&net_ofi, &config, &stranger) == 0 &&
             net_name(owner, name, &len) == 0 &&
             net_peer_insert(stranger, name, len, &peer) == 0 &&
             net_mr_reg(stranger, own, sizeof(own), NET_MEM_HOST, NET_LOCAL,
                        mr_out) == 0 &&
             net_send(stranger, &op, peer, own, sizeof(own), *mr_out) == 0,
         "no pair of endpoints");
    await(&is_done);
    await(&has_received);
    return peer;
}

static bool arrives(const char *address, const struct attempt *attempt)
{
    struct net_op op = {.done = on_done};
    struct net_mr *own_mr, *mr;
    struct net_remote remote;
    uint64_t peer;
    int rc;

    memset(owned, 'o', sizeof(owned));
    memset(own, 's', sizeof(own));
    peer = connect_pair(address, &own_mr);
    must(net_mr_reg(owner, owned, BYTES, NET_MEM_HOST, attempt->access, &mr) ==
             0,
         "no registration");
    net_mr_remote(owner, mr, &remote);
    remote.addr += attempt->offset;
    if (attempt->is_closed)
        net_mr_dereg(owner, mr);
    is_done = false;
    rc = attempt->is_write ? net_write(stranger, &op, peer, own, BYTES, own_mr,
                                       remote.addr, remote.key)
                           : net_read(stranger, &op, peer, own, BYTES, own_mr,
                                      remote.addr, remote.key);
    must(rc == 0, "the transfer does not start");
    await(&is_done);
    net_close(stranger);
    net_close(owner);
    return own[0] == owned[0];
}

int main(int argc, char **argv)
{
    int status = 0;

    must(argc == 2, "usage: reach ADDRESS");
    setvbuf(stdout, nullptr, _IOLBF, 0);
    for (size_t i = 0; i < sizeof(attempts) / sizeof(attempts[0]); i++) {
        bool can = arrives(argv[1], &attempts[i]);

        printf("%s: a peer %s %s\n",
               can == attempts[i].arrives ? "ok" : "WRONG",
               can ? "can" : "cannot", attempts[i].what);
        status |= can != attempts[i].arrives;
    }
    return status;
}
