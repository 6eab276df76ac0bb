/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: the call that starts the access posts an Iallreduce of the
 * summaries, which MPI advances in any of its calls. It runs on the file's
 * communicator, where collectives have the order of the program's calls. If the
 * ranks do not need each other, each moves its own bytes and is done. That covers
 * all accesses that ROMIO ends in this way. Others take the engine's usual path.
 *
 * A rank that has ended alone does not know whether its peers have. Until a later
 * operation has met them, it starts no transfer ahead that could overtake theirs.
 * Its two neighbours tell it where their bytes end and begin.
 *
 * Possible failure modes: those of direct.c.
 */
#include "adio/coll/alone.h"

#include "adio/coll/ahead.h"
#include "adio/coll/core/cost.h"
#include "adio/coll/direct.h"

static bool touches(const struct coll_summary *sum,
                    const struct coll_hull hulls[2])
{
    return (sum->begin < hulls[0].end && sum->end > hulls[0].begin) ||
           (sum->begin < hulls[1].end && sum->end > hulls[1].begin);
}

static bool could_overtake(const struct coll_op *op)
{
    const struct coll_peers *peers = &op->context->peers;

    return touches(&op->local, peers->moving[COLL_WRITE]) ||
           (op->verb == COLL_WRITE &&
            touches(&op->local, peers->moving[COLL_READ]));
}

static void post(struct coll_op *op)
{
    const struct adio_file *file = op->file;
    int lower = file->rank > 0 ? file->rank - 1 : MPI_PROC_NULL;
    int higher = file->rank + 1 < file->size ? file->rank + 1 : MPI_PROC_NULL;
    MPI_Request *request = op->alone.requests;

    op->alone.above = UINT64_MAX; /* as from a rank without bytes */
    PMPI_Iallreduce(&op->local, &op->all, 1, op->context->summary_type,
                    op->context->combine, file->comm, request++);
    PMPI_Irecv(&op->alone.below, 1, MPI_UINT64_T, lower, COLL_TAG_ROUND,
               file->comm, request++);
    PMPI_Irecv(&op->alone.above, 1, MPI_UINT64_T, higher, COLL_TAG_ROUND,
               file->comm, request++);
    PMPI_Isend(&op->local.begin, 1, MPI_UINT64_T, lower, COLL_TAG_ROUND,
               file->comm, request++);
    PMPI_Isend(&op->local.end, 1, MPI_UINT64_T, higher, COLL_TAG_ROUND,
               file->comm, request);
}

static bool has_heard(struct coll_op *op)
{
    int flag = 0;

    PMPI_Testall(sizeof(op->alone.requests) / sizeof(MPI_Request),
                 op->alone.requests, &flag, MPI_STATUSES_IGNORE);
    return flag;
}

bool coll_alone_start(struct coll_op *op)
{
    const struct adio_file *file = op->file;

    op->alone.nalone_at_start = op->context->peers.nalone;
    if (file->caller != ADIO_BLOCKING && file->size > 1 &&
        file->hints.ending != ADIO_END_TOGETHER) {
        op->company = COLL_UNDECIDED;
        post(op);
    }
    return !could_overtake(op);
}

/* All ranks decide alike, from the same numbers. */
static bool can_end_alone(const struct coll_op *op)
{
    const struct coll_summary *all = &op->all;

    if (all->failing != COLL_NOBODY)
        return false;
    if (op->file->hints.ending == ADIO_END_ALONE ||
        all->toggle == ADIO_DISABLE || all->strategy == ADIO_STRATEGY_DIRECT ||
        all->strategy == ADIO_STRATEGY_INDEPENDENT)
        return true;
    if (all->toggle == ADIO_ENABLE)
        return false;
    return !all->is_interleaved ||
           (all->strategy == ADIO_STRATEGY_AUTOMATIC && coll_is_disjoint(all) &&
            coll_has_large_pieces(all));
}

static void leave_queue(struct coll_op *op)
{
    struct coll_op **link = &op->context->head, *before = NULL;

    for (; *link != op; link = &before->next)
        before = *link;
    *link = op->next;
    if (op->context->tail == op)
        op->context->tail = before;
}

static void decide(struct coll_op *op)
{
    op->company = can_end_alone(op) ? COLL_ALONE : COLL_TOGETHER;
    if (op->company == COLL_TOGETHER)
        return;
    leave_queue(op);
    coll_explain(op, ADIO_STRATEGY_DIRECT,
                 "each rank ends alone, since others may block in this MPI");
    coll_ahead_learn(op);
}

void coll_alone_step(struct coll_op *op)
{
    if (op->company == COLL_UNDECIDED && has_heard(op))
        decide(op);
    if (op->company != COLL_ALONE || op->state == COLL_OVER || op->is_held ||
        !coll_direct_move(op))
        return;
    if (op->context->trace != NULL)
        coll_trace_span(op->context->trace, TRACE_TRACK_PHASE, TRACE_DIRECT, 0,
                        op->since);
    coll_op_move(op, COLL_OVER);
}

static void widen(struct coll_hull *hull, uint64_t begin, uint64_t end)
{
    if (begin >= end)
        return;
    if (hull->end == 0 || begin < hull->begin)
        hull->begin = begin;
    if (end > hull->end)
        hull->end = end;
}

/* Remember where the lower and the higher ranks may still move bytes of this operation.
 * If ranks are not in the file's order, that is anywhere in its range. */
static void remember_peers(const struct coll_op *op, struct coll_hull *lower,
                           struct coll_hull *higher)
{
    const struct coll_summary *all = &op->all, *own = &op->local;
    uint64_t below = op->alone.below, above = op->alone.above;

    if (!all->is_ordered || own->bytes == 0) {
        widen(lower, all->begin, all->end);
        return;
    }
    widen(lower, all->begin, below > 0 ? below : own->begin);
    widen(higher, above < UINT64_MAX ? above : own->end, all->end);
}

void coll_alone_finish(struct coll_op *op)
{
    struct coll_peers *peers = &op->context->peers;

    /* This operation has met the peers. Forget the earlier ones, unless another one
     * has ended alone since it began. */
    if (op->alone.nalone_at_start == peers->nalone)
        *peers = (struct coll_peers){.nalone = peers->nalone};
    if (op->company != COLL_ALONE)
        return;
    peers->nalone++;
    remember_peers(op, &peers->moving[op->verb][0],
                   &peers->moving[op->verb][1]);
}
