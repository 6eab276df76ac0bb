/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What kind of collective is this? One Allreduce of a summary answers for all
 * ranks, then every rank decides alike, for it decides from the same numbers:
 *
 *   1. a rank that failed before: nothing moves, its text goes to all;
 *   2. nobody asks for anything: over;
 *   3. all ranks ask for the same: share;
 *   4. lists that cost less than a second hop (core/cost.h): direct if no byte is
 *      wanted twice, or if a search for such bytes would not pay; else share;
 *   5. the rest: two-phase.
 *
 * Two-phase begins within each node, whose ranks unite their lists. The nodes'
 * lists are then classified in turn: their leaders go straight to storage, or
 * exchange with aggregators. On one node, 3 takes that way too.
 *
 * Possible failure modes: none of its own. A wrong guess costs time, never
 * correctness: each strategy is right for every access.
 */
#include "adio/coll/classify.h"

#include "adio/coll/ahead.h"
#include "adio/coll/core/combine.h"
#include "adio/coll/core/cost.h"
#include "adio/coll/core/memory.h"
#include "adio/coll/shm/stream.h"
#include "adio/coll/shm/unite.h"
#include "adio/coll/twophase/exchange.h"

#include <stdio.h>
#include <string.h>

#define LARGE_DEFAULT (64u << 10) /* bytes a block, on average */
#define BUFFER_DEFAULT (16u << 20)

static void describe_hints(const struct adio_file *file, enum coll_verb verb,
                           struct coll_summary *sum)
{
    const struct adio_hints *hints = &file->hints;
    struct adio_layout layout = {0};

    file->driver->layout((struct adio_file *)file, &layout);
    sum->stripe_size = layout.stripe_size;
    sum->width = layout.width;
    sum->cheap_piece = layout.cheap_piece;
    sum->listed_piece = layout.listed_piece;
    sum->remote_piece = layout.remote_piece;
    sum->large_piece =
        layout.large_piece > 0 ? layout.large_piece : LARGE_DEFAULT;
    sum->strategy = hints->strategy;
    sum->toggle = verb == COLL_READ ? hints->cb_read : hints->cb_write;
    sum->buffer_size =
        hints->cb_buffer_size > 0 ? hints->cb_buffer_size : BUFFER_DEFAULT;
    if (sum->buffer_size > COLL_PART_MAX)
        sum->buffer_size = COLL_PART_MAX;
    sum->cb_nodes = hints->cb_nodes;
}

bool coll_classify_start(struct coll_op *op)
{
    struct coll_summary *sum = &op->local;
    uint64_t tangled = sum->is_tangled;

    *sum = (struct coll_summary){.is_tangled = tangled};
    if (op->error.code != 0)
        op->mine.n = 0;
    op->shape = coll_summary_describe(sum, &op->mine);
    coll_summary_sketch(sum, op->file->size);
    describe_hints(op->file, op->verb, sum);
    sum->failing = op->error.code != 0 ? (uint64_t)op->file->rank : COLL_NOBODY;
    return coll_ahead_is_expected(op) ||
           (op->is_guessed = coll_ahead_is_likely(op));
}

/* True if all ranks share one ring. */
static bool is_one_node(const struct coll_op *op)
{
    return op->all.has_ring && op->context->nodes.nnodes == 1;
}

/* True if the nodes can unite their lists, and each may reach storage. */
static bool may_unite(const struct coll_op *op)
{
    const struct coll_nodes *nodes = &op->context->nodes;

    for (int i = 0; nodes->listed != NULL && i < nodes->nnodes; i++)
        if (nodes->nodes[i].limit == 0)
            return false;
    return op->all.has_ring && !op->all.is_tangled;
}

static bool has_followers(const struct coll_op *op)
{
    return op->context->nodes.nnodes < op->file->size && may_unite(op);
}

static enum coll_hop first_hop(const struct coll_op *op)
{
    if (op->context->nodes.nnodes == 1)
        return COLL_HOP_NODE;
    return has_followers(op) ? COLL_HOP_NODES : COLL_HOP_LINK;
}

/* True if the nodes' leaders go straight to storage with such lists. */
static bool needs_no_exchange(const struct coll_op *op,
                              const struct coll_summary *nodes)
{
    uint64_t nnodes = (uint64_t)op->context->nodes.nnodes;
    bool is_apart = coll_is_disjoint(&op->all) || coll_is_disjoint(nodes);

    if (nnodes == 1 || nodes->bytes == 0)
        return true;
    if (op->all.cb_nodes != 0 && op->all.cb_nodes < nnodes)
        return false;
    return (is_apart || !coll_search_pays(nodes)) &&
           !coll_hop_pays(nodes, op->verb, COLL_HOP_LINK);
}

/* Record a strategy. @return its first state. */
static enum coll_state chosen(struct coll_op *op, enum adio_strategy strategy,
                              const char *why)
{
    coll_explain(op, strategy, why);
    if (strategy != ADIO_STRATEGY_SHARE)
        return strategy == ADIO_STRATEGY_TWO_PHASE ? COLL_REQUEST : COLL_DIRECT;
    op->is_assigned = !coll_is_one_list(op);
    return op->is_assigned ? COLL_REQUEST : COLL_READY;
}

static const char *how_mixed(const struct coll_summary *all)
{
    if (all->is_ordered)
        return "ranks are disjoint, in small pieces";
    if (all->bytes > all->end - all->begin)
        return "ranks overlap";
    return "ranks interleave";
}

/*
 * A rank that is alone on its node needs the ring only to pack its memory. Large
 * pieces that overlap unevenly do without it: the nodes' steps would differ, and
 * storage would move such bytes for each node.
 */
static enum coll_state in_two_phases(struct coll_op *op)
{
    const struct coll_summary *all = &op->all;
    bool is_packing = coll_is_scattered(all) && may_unite(op) &&
                      needs_no_exchange(op, all);
    bool is_uneven = !is_one_node(op) && coll_has_large_pieces(all) &&
                     !all->is_alike && !coll_is_disjoint(all);

    coll_explain(op, ADIO_STRATEGY_TWO_PHASE, how_mixed(all));
    return (has_followers(op) && !is_uneven) || is_packing ? COLL_UNITE
                                                           : COLL_REQUEST;
}

static const char *why_direct(const struct coll_summary *all)
{
    if (!coll_is_disjoint(all))
        return "ranks want sparse samples, which seldom meet";
    return all->is_ordered && coll_has_large_pieces(all)
               ? "ranks are disjoint, in large pieces"
               : COLL_WHY_APART;
}

static enum coll_state choose_for_lists(struct coll_op *op)
{
    const struct coll_summary *all = &op->all;

    if (coll_is_disjoint(all) || !coll_search_pays(all)) {
        coll_explain(op, ADIO_STRATEGY_DIRECT, why_direct(all));
        coll_ahead_remember(op);
        return COLL_DIRECT;
    }
    if (op->verb == COLL_READ && !(is_one_node(op) && coll_has_no_holes(all))) {
        enum coll_state first =
            chosen(op, ADIO_STRATEGY_SHARE,
                   "ranks overlap, and one that wants a byte reads it");

        op->is_probing = is_one_node(op);
        return op->is_probing ? COLL_UNITE : first;
    }
    if (!all->is_alike && all->bytes <= all->end - all->begin)
        return chosen(op, ADIO_STRATEGY_DIRECT, "lists are cheap here");
    return in_two_phases(op);
}

static enum coll_state choose_by_access(struct coll_op *op, bool may_direct)
{
    const struct coll_summary *all = &op->all;

    if (coll_is_one_list(op) && op->file->size > 1) {
        chosen(op, ADIO_STRATEGY_SHARE, "all ranks read the same");
        return is_one_node(op) ? COLL_UNITE : COLL_READY;
    }
    if (may_direct && op->file->size == 1)
        return chosen(op, ADIO_STRATEGY_DIRECT, "one rank only");
    if (may_direct && !coll_is_scattered(all) && !all->is_tangled &&
        !coll_hop_pays(all, op->verb, first_hop(op)))
        return choose_for_lists(op);
    return in_two_phases(op);
}

static enum coll_state choose(struct coll_op *op)
{
    const struct coll_summary *all = &op->all;

    if (all->strategy == ADIO_STRATEGY_SHARE &&
        (op->verb == COLL_WRITE || all->is_tangled || op->file->size == 1))
        return chosen(op, ADIO_STRATEGY_TWO_PHASE,
                      "share asked for, but ranks write, are alone, or read "
                      "a byte twice");
    if (all->strategy != ADIO_STRATEGY_AUTOMATIC)
        return chosen(op, (enum adio_strategy)all->strategy, "asked for by hint");
    if (all->toggle == ADIO_DISABLE)
        return chosen(op, ADIO_STRATEGY_INDEPENDENT,
                      op->verb == COLL_READ ? "romio_cb_read is disable"
                                            : "romio_cb_write is disable");
    return choose_by_access(op, all->toggle != ADIO_ENABLE);
}

static bool is_same_realm(const struct coll_op *op)
{
    const struct coll_realm *before = &op->context->asked.realm;

    return before->begin == op->realm.begin && before->unit == op->realm.unit &&
           before->width == op->realm.width &&
           before->owners == op->realm.owners;
}

static void reserve_ring(struct coll_op *op, void *node_inout)
{
    struct coll_summary *node = node_inout;

    node->has_ring = coll_ring_reserve(op->context->ring);
    op->context->ring->shared->is_alike = node->is_alike;
}

static bool is_combined(struct coll_op *op)
{
    if (!coll_combine(op, &(struct coll_words){&op->local, &op->all, 1,
                                 op->context->summary_type,
                                 op->context->combine, reserve_ring}))
        return false;
    coll_ring_borrow(op->context->ring);
    return true;
}

enum coll_state coll_classify_step(struct coll_op *op)
{
    enum coll_state next;

    if (op->error.code != 0)
        op->local.failing = (uint64_t)op->file->rank;
    if (!op->is_entered)
        op->local.is_same = coll_exchange_is_same(op);
    if (!is_combined(op))
        return COLL_CLASSIFY;
    if (op->all.failing != COLL_NOBODY) {
        op->failing = (int)op->all.failing;
        snprintf(op->explain.why, sizeof(op->explain.why),
                 "rank %d failed before the others", op->failing);
        return COLL_TEXT;
    }
    if (op->all.is_ahead) {
        coll_ahead_end(op);
        coll_ahead_learn(op);
        return COLL_OVER;
    }
    op->context->plan.is_set = false;
    if (op->all.bytes == 0) {
        snprintf(op->explain.why, sizeof(op->explain.why), "nothing to do");
        return COLL_OVER;
    }
    coll_lay_realm(op, op->all.begin, op->all.end);
    next = choose(op);
    op->context->plan.is_sparse &= op->context->plan.is_set;
    coll_ahead_learn(op);
    if (op->all.is_moved) {
        if (next != COLL_DIRECT)
            coll_explain(op, ADIO_STRATEGY_DIRECT,
                         "all ranks began before they could compare");
        return COLL_OVER;
    }
    op->is_asked = op->all.is_same && is_same_realm(op);
    if (op->explain.strategy == ADIO_STRATEGY_SHARE ||
        op->explain.strategy == ADIO_STRATEGY_TWO_PHASE)
        op->explain.aggregators = op->realm.owners;
    if (op->local.is_moved && next == COLL_DIRECT)
        return COLL_AGREE; /* this rank's part is done */
    op->bytes = 0;
    return next;
}

enum coll_state coll_classify_nodes_step(struct coll_op *op)
{
    const struct coll_summary *nodes = &op->stream->nodes;

    if (!coll_unite(op))
        return COLL_UNITE;
    if (op->is_probing && nodes->bytes < op->all.bytes)
        return COLL_REQUEST;
    if (op->is_probing) {
        op->explain.aggregators = 0;
        return chosen(op, ADIO_STRATEGY_DIRECT, COLL_WHY_APART);
    }
    return !has_followers(op) || needs_no_exchange(op, nodes) ? COLL_STREAM
                                                              : COLL_LEADERS;
}
