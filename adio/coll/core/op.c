/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Possible failure modes: none.
 */
#include "adio/coll/core/op.h"

#include "base/mem.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>

#define REALM_ALIGN (1u << 20)

#define TO(name) (1u << COLL_##name)
#define AT_RING (TO(UNITE) | TO(STREAM) | TO(LEADERS))

/* The states that may follow each, by the operation's company. */
static const unsigned moves[COLL_ALONE + 1][COLL_OVER + 1] = {
    [COLL_TOGETHER] =
        {
            [COLL_NEW] = TO(CLASSIFY) | TO(AHEAD) | TO(AGREE),
            [COLL_CLASSIFY] = TO(TEXT) | TO(DIRECT) | TO(UNITE) | TO(READY) |
                              TO(REQUEST) | TO(AGREE) | TO(OVER),
            [COLL_AHEAD] = TO(CLASSIFY),
            [COLL_DIRECT] = TO(AGREE),
            [COLL_ASSIGN] = TO(READY),
            [COLL_READY] = TO(SHARE) | TO(DIRECT) | TO(REQUEST) | TO(MOVE),
            [COLL_SHARE] = TO(AGREE),
            [COLL_UNITE] = TO(STREAM) | TO(LEADERS) | TO(DIRECT) | TO(REQUEST),
            [COLL_STREAM] = TO(UNITE) | TO(AGREE) | TO(OVER),
            [COLL_LEADERS] = TO(AGREE),
            [COLL_REQUEST] = TO(MOVE) | TO(ASSIGN),
            [COLL_MOVE] = TO(AGREE),
            [COLL_AGREE] =
                TO(UNITE) | TO(REQUEST) | TO(TAKEOVER) | TO(TEXT) | TO(OVER),
            [COLL_TAKEOVER] = TO(REQUEST) | TO(TEXT),
            [COLL_TEXT] = TO(OVER),
        },
    [COLL_UNDECIDED] = {[COLL_NEW] = TO(CLASSIFY) | TO(AHEAD)},
    [COLL_ALONE] = {[COLL_CLASSIFY] = TO(OVER), [COLL_AHEAD] = TO(OVER)},
};

void coll_op_move(struct coll_op *op, enum coll_state next)
{
    assert(moves[op->company][op->state] & 1u << next);
    assert(!op->is_held || next == COLL_CLASSIFY);
    assert(!op->is_started && op->inner == NULL);
    assert(op->all.has_ring || !(AT_RING & 1u << next));
    assert(op->state != COLL_TEXT || op->error.code != 0);
    op->state = next;
    op->is_entered = false;
}

bool coll_may_hold_ring(enum coll_state state)
{
    return (AT_RING | TO(AGREE)) & 1u << state;
}

void coll_fail(struct coll_op *op, const struct adio_error *error)
{
    if (op->error.code == 0)
        op->error = *error;
}

void coll_fail_owner(struct coll_op *op, const struct adio_error *error)
{
    if (op->failed.code == 0)
        op->failed = *error;
}

void coll_fail_memory(struct coll_op *op, const char *what)
{
    struct adio_error error;

    adio_error_set(&error, -ENOMEM, "%s: %s", op->file->display, what);
    coll_fail(op, &error);
}

void coll_explain(struct coll_op *op, enum adio_strategy strategy,
                  const char *why)
{
    op->explain.strategy = strategy;
    snprintf(op->explain.why, sizeof(op->explain.why), "%s", why);
}

void coll_count_message(struct coll_op *op, uint64_t bytes, bool is_other_node)
{
    op->explain.messages++;
    op->explain.bytes_exchanged += bytes;
    if (is_other_node)
        op->explain.bytes_between_nodes += bytes;
}

void coll_count_memory(struct coll_op *op)
{
    size_t taken = mem_taken();

    if (op->explain.memory < taken - op->mem_before)
        op->explain.memory = taken - op->mem_before;
    op->mem_before = taken;
}

bool coll_is_one_list(const struct coll_op *op)
{
    return op->verb == COLL_READ && op->all.is_alike && !op->all.is_tangled;
}

static void lay_realm(struct coll_op *op, uint64_t begin, uint64_t end,
                      uint32_t n)
{
    const struct coll_summary *all = &op->all;
    uint64_t align =
        all->buffer_size < REALM_ALIGN ? all->buffer_size : REALM_ALIGN;

    coll_realm_init(&op->realm, begin, end, n, all->stripe_size,
                    (uint32_t)all->width, align);
}

void coll_lay_realm(struct coll_op *op, uint64_t begin, uint64_t end)
{
    const struct coll_summary *all = &op->all;

    lay_realm(op, begin, end,
              coll_nodes_count(&op->context->nodes, (uint32_t)all->cb_nodes,
                               (uint32_t)all->width, all->bytes));
}

/* Divide the realm among one aggregator fewer; the last one replaces `rank`. */
void coll_avoid_rank(struct coll_op *op, int rank)
{
    bool has_passes = op->passes.n > 1;

    op->avoided = rank;
    op->nstanding = op->realm.owners;
    if (op->realm.owners > 1)
        lay_realm(op, has_passes ? op->passes.lo : op->all.begin,
                  has_passes ? op->passes.hi : op->all.end,
                  op->realm.owners - 1);
}

int coll_owner_rank(const struct coll_op *op, uint32_t owner)
{
    const struct coll_nodes *nodes = &op->context->nodes;
    uint32_t n = op->is_second_try ? op->nstanding : op->realm.owners;
    int rank = coll_nodes_rank(nodes, owner, n);

    if (!op->is_second_try || rank != op->avoided)
        return rank;
    return n > 1 ? coll_nodes_rank(nodes, n - 1, n)
                 : (rank + 1) % op->file->size;
}
