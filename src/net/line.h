/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An intrusive FIFO queue ("line") of network operations. The link to the next
 * one is the first word of net_op.driver.
 *
 * Threads  the endpoint's owner.
 * Failure  none.
 */
#ifndef CAPSTAN_NET_LINE_H
#define CAPSTAN_NET_LINE_H

#include "net/net.h"

struct net_line {
    struct net_op *first;
    struct net_op **end;
};

static inline struct net_op **net_line_next(struct net_op *op)
{
    return (struct net_op **)op->driver;
}

static inline void net_line_init(struct net_line *line)
{
    line->first = NULL;
    line->end = &line->first;
}

static inline void net_line_add(struct net_line *line, struct net_op *op)
{
    *net_line_next(op) = NULL;
    *line->end = op;
    line->end = net_line_next(op);
}

/** Put an operation back to the front. */
static inline void net_line_put_back(struct net_line *line, struct net_op *op)
{
    *net_line_next(op) = line->first;
    if (line->first == NULL)
        line->end = net_line_next(op);
    line->first = op;
}

/** Remove and return the first operation; NULL if the queue is empty. */
static inline struct net_op *net_line_take(struct net_line *line)
{
    struct net_op *op = line->first;

    if (op == NULL)
        return NULL;
    line->first = *net_line_next(op);
    if (line->first == NULL)
        line->end = &line->first;
    return op;
}

#endif
