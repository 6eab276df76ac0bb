/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Direct (and independent): each rank gives its own runs to the driver as one
 * list and all meet again at AGREE. No second hop, nothing exchanged.
 *
 * Possible failure modes: those of the driver.
 */
#include "adio/coll/direct.h"

#define TIMED_MIN (8u << 20) /* bytes: more than a link's queues hold */

/* Give the first two-phase operation an idea of the link. Its bytes cross that twice. */
static void estimate_round_rate(const struct coll_op *op)
{
    double took_s;

    if (op->context->round_rate > 0 || op->bytes < TIMED_MIN ||
        op->local.remote_piece == 0)
        return;
    took_s = PMPI_Wtime() - op->started_s;
    if (took_s > 0)
        op->context->round_rate = (double)op->bytes / took_s / 2;
}

void coll_direct_start(struct coll_op *op)
{
    struct adio_error error = {0};

    op->is_started = true;
    op->started_s = PMPI_Wtime();
    if (op->mine.n > 0 && adio_start(op->file, op->verb, op->mine.runs,
                                     op->mine.n, &op->io, &error) != 0)
        coll_fail(op, &error);
}

bool coll_direct_move(struct coll_op *op)
{
    struct adio_error error = {0};
    bool is_done = true;
    int rc = 0;

    if (!op->is_started)
        coll_direct_start(op);
    if (op->io != NULL)
        rc = op->file->driver->test(op->file, &op->io, &is_done, &op->bytes,
                                    &error);
    if (!is_done)
        return false;
    op->io = NULL;
    op->is_started = false;
    op->explain.bytes_storage += op->bytes;
    estimate_round_rate(op);
    if (rc != 0)
        coll_fail(op, &error);
    return true;
}

enum coll_state coll_direct_step(struct coll_op *op)
{
    return coll_direct_move(op) ? COLL_AGREE : COLL_DIRECT;
}
