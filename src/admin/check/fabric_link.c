/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A blocking endpoint. A transfer is cut into pieces of a stripe's usual size,
 * which are in flight together.
 */
#include "admin/check/fabric_link.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "console/tool.h"

#define PIECE_BYTES (1u << 20)

struct fabric_op {
    struct net_op op; /* first */
    struct fabric_ops *all;
};

struct fabric_ops {
    struct fabric_op ops[FABRIC_BYTES / PIECE_BYTES];
    struct fabric_message message;
    unsigned pending;
    int rc;
};

static void on_recv(void *ctx, struct net *net, void *buffer, size_t len)
{
    struct fabric_link *link = ctx;

    if (len == sizeof(link->queue[0]) && link->count < FABRIC_QUEUE)
        memcpy(&link->queue[(link->first + link->count++) % FABRIC_QUEUE],
               buffer, len);
    net_release(net, buffer);
}

int fabric_open(struct fabric_link *link, struct net_config config)
{
    config.message_max = sizeof(struct fabric_message);
    config.receives = FABRIC_QUEUE;
    config.recv = on_recv;
    config.recv_ctx = link;
    config.clock = clock_real();
    config.no_shortcut = true;
    config.why = link->why;
    return net_open(&net_real, &config, &link->net);
}

int fabric_receive(struct fabric_link *link, uint64_t until_ns,
                   struct fabric_message *message_out)
{
    while (link->count == 0) {
        if (tool_now_ns() >= until_ns)
            return -ETIMEDOUT;
        net_wait(link->net, until_ns);
    }
    *message_out = link->queue[link->first];
    link->first = (link->first + 1) % FABRIC_QUEUE;
    link->count--;
    return 0;
}

static void on_done(struct net_op *op, int rc)
{
    struct fabric_ops *all = ((struct fabric_op *)op)->all;

    all->pending--;
    if (all->rc == 0)
        all->rc = rc;
}

static struct net_op *next_op(struct fabric_ops *all)
{
    struct fabric_op *op = &all->ops[all->pending];

    *op = (struct fabric_op){.op.done = on_done, .all = all};
    return &op->op;
}

struct fabric_ops *fabric_start(struct fabric_link *link, uint64_t peer,
                                const struct fabric_message *message,
                                char *memory, struct net_mr *mr)
{
    struct fabric_ops *all = calloc(1, sizeof(*all));
    const struct net_remote *remote = &message->remote;

    if (all == NULL)
        return NULL;
    if (memory == NULL) {
        all->message = *message;
        all->rc = net_send(link->net, next_op(all), peer, &all->message,
                           sizeof(all->message), NULL);
        all->pending = all->rc == 0;
        return all;
    }
    for (uint32_t at = 0; all->rc == 0 && at < message->length;
         at += PIECE_BYTES) {
        uint32_t left = message->length - at;
        uint32_t n = left < PIECE_BYTES ? left : PIECE_BYTES;

        all->rc = message->verb == FABRIC_WRITE
                      ? net_write(link->net, next_op(all), peer, memory + at, n,
                                  mr, remote->addr + at, remote->key)
                      : net_read(link->net, next_op(all), peer, memory + at, n,
                                 mr, remote->addr + at, remote->key);
        all->pending += all->rc == 0;
    }
    return all;
}

int fabric_wait(struct fabric_link *link, struct fabric_ops *ops,
                uint64_t until_ns)
{
    int rc;

    if (ops == NULL)
        return -ENOMEM;
    while (ops->pending > 0) {
        if (tool_now_ns() >= until_ns)
            return -ETIMEDOUT;
        net_wait(link->net, until_ns);
    }
    rc = ops->rc;
    free(ops);
    return rc;
}

bool fabric_is_filled(const char *memory, size_t length, uint8_t byte)
{
    return length == 0 || ((uint8_t)memory[0] == byte &&
                           memcmp(memory, memory + 1, length - 1) == 0);
}
