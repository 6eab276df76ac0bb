/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The message and the blocking endpoint that both ends of `capstan check
 * --fabric` use. As in a cluster, the client registers memory and the server
 * moves its bytes.
 *
 * Units    bytes, nanoseconds of tool_now_ns().
 * Threads  one.
 * Failure  a code of net.h, or -ETIMEDOUT.
 */
#ifndef CAPSTAN_ADMIN_CHECK_FABRIC_LINK_H
#define CAPSTAN_ADMIN_CHECK_FABRIC_LINK_H

#include "net/net.h"

#define FABRIC_BYTES (8u << 20) /* of one transfer, at most */
#define FABRIC_QUEUE 16u

enum fabric_verb {
    FABRIC_PING,
    FABRIC_WRITE, /* fill the client's memory with `byte` */
    FABRIC_READ,  /* read it; the reply's rc tells whether all is `byte` */
    FABRIC_DIE,   /* after the reply */
};

/* A request; its reply is the same with `rc`. Both ends are one program. */
struct fabric_message {
    uint64_t number;
    struct net_remote remote;
    uint32_t verb;
    uint32_t length;
    int32_t rc;
    uint8_t byte;
    uint8_t name_len;
    char name[NET_NAME_MAX]; /* the client's endpoint */
};

struct fabric_link {
    struct net *net;
    struct fabric_message
        queue[FABRIC_QUEUE]; /* arrived; further ones are lost */
    unsigned first, count;
    char why[NET_WHY_MAX];
};

/* Operations that are waited for together. */
struct fabric_ops;

/** Open an endpoint with the provider and address in `config`.
 *  @return as net_open(); link->why has the cause. */
int fabric_open(struct fabric_link *link, struct net_config config);

/** Wait for the next message. */
int fabric_receive(struct fabric_link *link, uint64_t until_ns,
                   struct fabric_message *message_out);

/** Send the message if `memory` is NULL; else start the message's RMA on
 *  `memory`, which must outlive the endpoint.
 *  @return NULL without memory. */
struct fabric_ops *fabric_start(struct fabric_link *link, uint64_t peer,
                                const struct fabric_message *message,
                                char *memory, struct net_mr *mr);

/** Wait for operations, and free them. After a timeout they stay allocated, since
 *  the endpoint still has them. NULL gives -ENOMEM. */
int fabric_wait(struct fabric_link *link, struct fabric_ops *ops,
                uint64_t until_ns);

/** True if all bytes have this value. */
bool fabric_is_filled(const char *memory, size_t length, uint8_t byte);

#endif
