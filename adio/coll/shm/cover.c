/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Cover: the ranks of a node write the same, or ranges that overlap so widely
 * that each holds its part whole when all is cut into as many parts as there
 * are ranks. Each writes its part out of its own memory, and no byte goes from
 * rank to rank: MPI leaves open whose bytes stay where ranks overlap (MPI-3.1,
 * 13.6.1). It is always the same part, so that the kernel meets the same pages
 * again.
 *
 * Possible failure modes: storage fails a part. Then all ranks go through the
 * ring as if nothing had been written, and what the ring makes of it (a
 * takeover, an error) is how it ends.
 */
#include "adio/coll/shm/cover.h"

#include "adio/coll/shm/ring.h"

#include <errno.h>
#include <stdio.h>

#define PART_ALIGN (64u << 10) /* of the file: less is not worth a call */

struct part {
    uint64_t lo;
    uint64_t hi;
};

static struct part part_of(const struct coll_op *op, int rank)
{
    uint64_t n = (uint64_t)op->file->size, i = (uint64_t)rank;
    uint64_t first = op->all.begin / PART_ALIGN;
    uint64_t units = (op->all.end + PART_ALIGN - 1) / PART_ALIGN - first;
    struct part part = {.lo = (first + units * i / n) * PART_ALIGN,
                        .hi = (first + units * (i + 1) / n) * PART_ALIGN};

    if (part.lo < op->all.begin)
        part.lo = op->all.begin;
    if (part.hi > op->all.end)
        part.hi = op->all.end;
    return part;
}

static bool holds(const struct coll_summary *asked, struct part part)
{
    return part.lo >= part.hi ||
           (asked->blocks == 1 && asked->begin <= part.lo &&
            asked->end >= part.hi);
}

bool coll_cover_is_possible(const struct coll_op *op)
{
    if (op->verb != COLL_WRITE || !op->is_met || op->is_undone ||
        op->all.cb_nodes != 0 || op->context->nodes.listed != NULL)
        return false;
    for (int i = 0; i < op->file->size; i++)
        if (!holds(&coll_ring_asked(op, i)->summary, part_of(op, i)))
            return false;
    return true;
}

static int start(struct coll_op *op, struct run *own, struct adio_error *error)
{
    struct part part = part_of(op, op->file->rank);
    const struct run *mine = op->mine.runs;

    *own = (struct run){.count = 1};
    if (part.lo >= part.hi)
        return 0;
    own->offset = part.lo;
    own->length = part.hi - part.lo;
    own->mem = mine->mem + (part.lo - mine->offset);
    return op->file->driver->iwritelist(op->file, own, 1, &op->io, error);
}

static int end(struct coll_op *op, const struct run *own, bool *is_done_out,
               struct adio_error *error)
{
    uint64_t bytes = 0;
    int rc =
        op->file->driver->test(op->file, &op->io, is_done_out, &bytes, error);

    if (!*is_done_out)
        return 0;
    op->explain.bytes_storage += bytes;
    if (rc == 0 && bytes < own->length) {
        rc = -EIO;
        adio_error_set(error, rc, "%s: short write at %llu", op->file->display,
                       (unsigned long long)own->offset);
    }
    return rc;
}

enum coll_state coll_cover_step(struct coll_op *op)
{
    struct run *own = &op->part;
    struct adio_error error = {0};
    bool is_done = true;
    int rc = 0;

    if (!op->is_entered)
        rc = start(op, own, &error);
    if (rc == 0 && own->length > 0)
        rc = end(op, own, &is_done, &error);
    if (!is_done)
        return COLL_COVER;
    op->io = NULL;
    op->is_covering = true;
    op->explain.rounds = 1;
    op->bytes = op->local.bytes;
    if (rc != 0)
        coll_fail_owner(op, &error);
    return COLL_AGREE;
}

void coll_cover_undo(struct coll_op *op)
{
    op->is_covering = false;
    op->is_undone = true;
    op->explain.takeovers += op->failed.code != 0; /* by the ring */
    op->failed = (struct adio_error){0};
    op->bytes = 0;
}
