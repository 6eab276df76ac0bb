/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Repeated accesses. When ranks were found to be disjoint, a rank expects its
 * next access to be at the same place, or as far on as the last one was from
 * the one before. If it is, the rank moves its bytes at once and reports that
 * in CLASSIFY. If all ranks report it, the operation is over after one reduction.
 * If not, a strategy is chosen as usual, and what was moved is moved again
 * (unless the choice is direct). After two accesses to sparse samples, a rank expects
 * as many bytes anywhere.
 *
 * Guesses. Without MPI_THREAD_MULTIPLE, ranks cannot exchange summaries while the
 * program computes, but their own transfers go on. So a nonblocking access starts
 * at once if the last one was disjoint, or if it is the first and looks disjoint.
 * A wrong guess reads shared bytes more than once, so each one doubles the number
 * of disjoint accesses that must precede the next guess.
 *
 * Moving first is allowed because MPI leaves the order of the ranks' writes open.
 *
 * Possible failure modes: those of direct.c.
 */
#include "adio/coll/ahead.h"

#include "adio/coll/core/cost.h"
#include "adio/coll/direct.h"

#include <string.h>

#define UNFIT_MAX 6u

/*
 * True if the access starts at the previous offset, or one stride further. A
 * stride is known after two accesses at the same distance.
 */
static bool is_where_expected(const struct coll_op *op)
{
    const struct coll_plan *plan = &op->context->plan;
    uint64_t step = op->local.begin - plan->begin;

    return step == 0 || step == plan->step;
}

bool coll_ahead_is_expected(const struct coll_op *op)
{
    const struct coll_plan *plan = &op->context->plan;

    return plan->is_set && plan->verb == op->verb &&
           plan->bytes == op->local.bytes &&
           (plan->is_sampling ||
            (plan->shape == op->shape && is_where_expected(op))) &&
           plan->toggle == op->local.toggle &&
           op->local.strategy == ADIO_STRATEGY_AUTOMATIC &&
           op->error.code == 0 && op->file->size > 1;
}

/* True if the pieces are so large that ranks need not join them. */
static bool has_large_pieces(const struct coll_op *op,
                             const struct coll_summary *sum)
{
    const struct coll_nodes *nodes = &op->context->nodes;
    bool is_remote_read = op->verb == COLL_READ && nodes->nnodes > 1 &&
                          nodes->nnodes == nodes->size;

    return sum->blocks == 0 ||
           sum->bytes / sum->blocks >=
               (is_remote_read ? sum->remote_piece : sum->listed_piece);
}

/*
 * True if there is room before this rank's first block for one of each lower rank.
 * Ranks that all read the same bytes mostly begin near the file's start.
 */
static bool looks_disjoint(const struct coll_op *op)
{
    return op->verb == COLL_WRITE || op->mine.n == 0 || op->file->rank == 0 ||
           op->local.begin / (uint64_t)op->file->rank >=
               op->mine.runs->length / 2;
}

bool coll_ahead_is_likely(const struct coll_op *op)
{
    const struct coll_history *history = &op->context->history[op->verb];
    const struct coll_summary *local = &op->local;

    if (!op->is_unattended || op->error.code != 0)
        return false;
    if (local->strategy != ADIO_STRATEGY_AUTOMATIC)
        return local->strategy == ADIO_STRATEGY_DIRECT ||
               local->strategy == ADIO_STRATEGY_INDEPENDENT;
    if (local->toggle != ADIO_AUTOMATIC || op->file->size == 1)
        return local->toggle != ADIO_ENABLE;
    return !local->is_tangled && has_large_pieces(op, local) &&
           history->nfit + 1 >= 1u << history->nunfit &&
           (history->nfit > 0 || looks_disjoint(op));
}

void coll_ahead_learn(struct coll_op *op)
{
    struct coll_history *history = &op->context->history[op->verb];
    bool is_fit =
        coll_is_disjoint(&op->all)
            ? has_large_pieces(op, &op->all)
            : op->explain.strategy == ADIO_STRATEGY_DIRECT && !op->all.is_ahead;

    if (is_fit && history->nfit < 1u << UNFIT_MAX)
        history->nfit++;
    if (!is_fit)
        history->nfit = 0;
    if (!is_fit && op->is_unattended && history->nunfit < UNFIT_MAX)
        history->nunfit++;
}

enum coll_state coll_ahead_step(struct coll_op *op)
{
    if (!coll_direct_move(op))
        return COLL_AHEAD;
    op->local.is_moved = op->failed.code == 0;
    op->local.is_ahead = op->local.is_moved && !op->is_guessed;
    op->failed = (struct adio_error){0};
    return COLL_CLASSIFY;
}

/*
 * End the operation, and keep the prediction only if the ranks were disjoint or sparse.
 * Ranks with different strides may run into each other; the next operation then
 * classifies first.
 */
void coll_ahead_end(struct coll_op *op)
{
    struct coll_plan *plan = &op->context->plan;

    op->explain.plans_reused = 1;
    op->explain.strategy = ADIO_STRATEGY_DIRECT;
    memcpy(op->explain.why, plan->why, sizeof(op->explain.why));
    plan->is_sparse = !coll_search_pays(&op->all);
    plan->is_sampling &= plan->is_sparse;
    plan->is_set = coll_is_disjoint(&op->all) || plan->is_sparse;
    plan->begin = op->local.begin;
}

void coll_ahead_remember(struct coll_op *op)
{
    struct coll_plan *plan = &op->context->plan;
    bool is_alike = plan->verb == op->verb && plan->shape == op->shape;
    bool is_sparse = !coll_search_pays(&op->all);

    *plan = (struct coll_plan){
        .is_set = true,
        .is_sampling = is_sparse && plan->is_sparse,
        .is_sparse = is_sparse,
        .verb = op->verb,
        .bytes = op->local.bytes,
        .shape = op->shape,
        .begin = op->local.begin,
        .step = is_alike ? op->local.begin - plan->begin : 0,
        .toggle = op->local.toggle,
    };
    memcpy(plan->why, op->explain.why, sizeof(plan->why));
}
