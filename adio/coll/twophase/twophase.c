/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Two-phase: what all ranks want of a region of the file is moved by one of
 * them (the idea of del Rosario, Bordawekar and Choudhary, 1993; ROMIO's
 * generalised form, Thakur, Gropp and Lusk, 1999). The happy path:
 *
 *   1. REQUEST  each rank sends its runs to the aggregators of the realms they
 *      lie in (exchange.c);
 *   2. MOVE     aggregators go through their rounds (aggregator.c) while every
 *      rank takes or gives its data (client.c).
 *
 * Lists too long for the memory that cb_buffer_size allows go in several
 * passes, each over a part of the file, with REQUEST, MOVE and AGREE.
 *
 * Possible failure modes: those of the two sides. A rank that fails asks for
 * nothing; an aggregator that fails tells every rank that waits for it.
 */
#include "adio/coll/twophase/twophase.h"

#include "adio/coll/twophase/aggregator.h"
#include "adio/coll/twophase/client.h"

#define BYTES_PER_RUN 256 /* of cb_buffer_size, for a run in a pass */
#define RUNS_MIN 1024

/* Parts are whole rows of stripes, where there is more than one. */
static void lay_passes(struct coll_op *op)
{
    const struct coll_summary *all = &op->all;
    struct coll_passes *passes = &op->passes;
    uint64_t runs = all->buffer_size / BYTES_PER_RUN;
    uint64_t row = all->stripe_size * all->width;
    uint64_t span = all->end - all->begin;

    if (runs < RUNS_MIN)
        runs = RUNS_MIN;
    passes->n = (all->runs + runs - 1) / runs;
    if (op->is_asked) /* what aggregators have kept is of the whole file */
        passes->n = 1;
    passes->width = (span + passes->n - 1) / passes->n;
    if (row > 0 && passes->width > row)
        passes->width = (passes->width + row - 1) / row * row;
    passes->n = (span + passes->width - 1) / passes->width;
}

static void begin_pass(struct coll_op *op)
{
    struct coll_passes *passes = &op->passes;

    passes->lo = op->all.begin + passes->i * passes->width;
    passes->hi = passes->lo + passes->width;
    if (passes->hi > op->all.end)
        passes->hi = op->all.end;
    if (passes->n > 1)
        coll_lay_realm(op, passes->lo, passes->hi);
}

bool coll_twophase_goes_on(struct coll_op *op)
{
    struct coll_passes *passes = &op->passes;

    if (passes->i + 1 >= passes->n)
        return false;
    coll_count_memory(op);
    passes->i++;
    passes->rounds = op->explain.rounds;
    op->is_second_try = op->is_shared = false;
    coll_agg_restart(op);
    return true;
}

enum coll_state coll_request_step(struct coll_op *op)
{
    if (!op->is_entered && op->passes.n == 0)
        lay_passes(op);
    if (!op->is_entered && !op->is_second_try)
        begin_pass(op);
    if (!op->is_entered)
        coll_exchange_start(op);
    if (!coll_exchange_step(op))
        return COLL_REQUEST;
    return op->is_assigned && !op->is_second_try ? COLL_ASSIGN : COLL_MOVE;
}

enum coll_state coll_move_step(struct coll_op *op)
{
    bool is_agg_over, is_client_over;

    if (!op->is_entered) {
        op->is_exchanged = true;
        coll_agg_start(op);
        coll_client_start(op);
    }
    is_agg_over = coll_agg_step(op);
    is_client_over = coll_client_step(op);
    return is_agg_over && is_client_over ? COLL_AGREE : COLL_MOVE;
}
