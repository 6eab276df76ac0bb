/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Moves a step of the nodes' rings through aggregators on other nodes. That is a
 * collective of one rank from each node, so the engine runs it as an inner operation.
 * Its context has no ring, so it cannot come here again.
 *
 * Possible failure modes: those of any collective. The leaders try no takeover,
 * since the job's own has more ranks to choose from.
 */
#include "adio/coll/leaders.h"

#include "adio/coll/coll.h"
#include "adio/coll/shm/stream.h"

/* The same open file, with the nodes as its ranks. It borrows all that it points to. */
static struct adio_file *file_of_leaders(const struct coll_op *op)
{
    struct coll_context *leaders = op->context->leaders;
    struct adio_file *file = &leaders->file;

    *file = *op->file;
    file->coll = leaders;
    file->comm = leaders->comm;
    file->rank = leaders->nodes.here;
    file->size = leaders->nodes.size;
    file->hints.ending = ADIO_END_TOGETHER;
    if (file->caller == ADIO_UNATTENDED) /* all have come: nothing to guess */
        file->caller = ADIO_THREADED;
    return file;
}

static void start(struct coll_op *op, struct stream_io *io)
{
    coll_start(file_of_leaders(op), op->verb, io->list.runs, io->list.n,
               &op->failed, &op->inner);
}

static void add_counts(struct coll_op *op, const struct adio_explain *inner)
{
    op->explain.bytes_storage += inner->bytes_storage;
    op->explain.bytes_exchanged += inner->bytes_exchanged;
    op->explain.bytes_between_nodes += inner->bytes_between_nodes;
    op->explain.messages += inner->messages;
    coll_count_memory(op);
}

static bool test(struct coll_op *op, struct stream_io *io)
{
    bool is_over = coll_step(op->inner), is_at_fault;
    struct adio_error error;

    op->io = is_over ? NULL : op->inner->io;
    op->context->is_near = !is_over; /* the node's other ranks sleep */
    if (!is_over)
        return false;
    is_at_fault = op->inner->failing == op->inner->file->rank;
    add_counts(op, &op->inner->explain);
    io->is_failed = coll_finish(&op->inner, &io->bytes, &error) != 0;
    if (io->is_failed && is_at_fault)
        coll_fail_owner(op, &error);
    return true;
}

enum coll_state coll_leaders_step(struct coll_op *op)
{
    static const struct stream_path path = {true, start, test};

    return coll_stream_move(op, &path) ? COLL_AGREE : COLL_LEADERS;
}
