/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The reads of the flows that begin at this rank. A step is one list with the
 * same share of each flow, in whole chunks, so all flows end together and short
 * ones leave in the first step.
 *
 * Possible failure modes: a read that is short cuts the flows that reach past
 * the file's end. One that fails, or finds no memory, cuts all: the reads under
 * way are awaited and not counted.
 */
#include "adio/coll/share/flow.h"

#include <errno.h>

static bool is_being_read(const struct flow *flow)
{
    return flow->spec.route.from == COLL_NO_RANK &&
           flow->narrived < flow->nchunks;
}

/* Chunks of a flow that the steps before `step` read. */
static uint64_t chunks_before(const struct flows *flows,
                              const struct flow *flow, uint64_t step)
{
    uint64_t nsteps = flows->reader.nsteps;

    return (uint64_t)(((unsigned __int128)flow->nchunks * step + nsteps - 1) /
                      nsteps);
}

static uint64_t bytes_before(const struct flows *flows, const struct flow *flow,
                             uint64_t step)
{
    uint64_t bytes = chunks_before(flows, flow, step) * flow->spec.chunk_bytes;

    return bytes < flow->bytes ? bytes : flow->bytes;
}

void flows_read_start(struct coll_op *op, struct flows *flows)
{
    flows->reader.since = coll_trace_now(op->context->trace);
    for (size_t i = 0; i < flows->n; i++)
        if (is_being_read(&flows->all[i]) &&
            flows->all[i].nchunks > flows->reader.nsteps)
            flows->reader.nsteps = flows->all[i].nchunks;
}

static void fail(struct coll_op *op, struct flows *flows,
                 const struct adio_error *error)
{
    coll_fail_owner(op, error);
    flows->reader.nsteps = flows->reader.nstarted;
    for (size_t i = 0; i < flows->n; i++) {
        struct flow *flow = &flows->all[i];

        if (!is_being_read(flow))
            continue;
        flow->narrived = flow->nchunks;
        flow_relay(op, flows, flow);
    }
}

static int list_step(struct flows *flows, uint64_t step, struct coll_list *list)
{
    int rc = 0;

    list->n = 0;
    for (size_t i = 0; i < flows->n && rc == 0; i++) {
        struct flow *flow = &flows->all[i];

        if (is_being_read(flow))
            rc = coll_take(flow->list.runs, flow->list.n, &flow->asked,
                           bytes_before(flows, flow, step + 1) -
                               bytes_before(flows, flow, step),
                           list);
    }
    coll_list_sort(list);
    coll_list_halve(list);
    return rc;
}

static void start_read(struct coll_op *op, struct flows *flows)
{
    uint64_t step = flows->reader.nstarted++;
    struct flow_read *read = &flows->reader.reads[step % FLOW_READS];
    struct adio_error error = {0};
    int rc = list_step(flows, step, &read->list);

    if (rc != 0)
        adio_error_set(&error, rc, "%s: sharing a read", op->file->display);
    else if (read->list.n > 0)
        rc = op->file->driver->ireadlist(op->file, read->list.runs,
                                         read->list.n, &read->io, &error);
    if (rc != 0)
        fail(op, flows, &error);
}

/* An offset below which a list has so many bytes. Its runs may interleave. */
static uint64_t find_end(const struct coll_list *list, uint64_t bytes)
{
    uint64_t lo = 0, hi = UINT64_MAX;

    while (lo < hi) {
        uint64_t mid = lo + (hi - lo) / 2;

        if (coll_bytes_below(list, mid) < bytes)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

/* A step has been read, as far as it lies below `end`. */
static void deliver(struct coll_op *op, struct flows *flows, struct flow *flow,
                    uint64_t end)
{
    uint64_t nended = flows->reader.nended;
    uint64_t valid = bytes_before(flows, flow, nended);
    uint64_t below =
        end == UINT64_MAX ? valid : coll_bytes_below(&flow->list, end);

    flow->narrived = chunks_before(flows, flow, nended);
    if (below < valid && valid > flow->valid) { /* it has bytes in this step */
        valid = below > flow->valid ? below : flow->valid;
        flow->narrived = flow->nchunks;
    }
    op->bytes += valid - flow->valid;
    flow->valid = valid;
    flow_relay(op, flows, flow);
}

/* @return true when the oldest read has ended. */
static bool end_read(struct coll_op *op, struct flows *flows)
{
    struct flow_reader *reader = &flows->reader;
    struct flow_read *read = &reader->reads[reader->nended % FLOW_READS];
    struct adio_error error = {0};
    uint64_t bytes = 0, end = UINT64_MAX;
    bool is_done = true;
    int rc = 0;

    if (read->io != NULL)
        rc = op->file->driver->test(op->file, &read->io, &is_done, &bytes,
                                    &error);
    if (!is_done)
        return false;
    coll_trace_span(op->context->trace, TRACE_TRACK_STORAGE, TRACE_READ,
                    reader->nended++, reader->since);
    reader->since = coll_trace_now(op->context->trace);
    op->explain.bytes_storage += bytes;
    if (rc != 0)
        fail(op, flows, &error);
    if (bytes < runs_bytes(read->list.runs, read->list.n))
        end = find_end(&read->list, bytes);
    for (size_t i = 0; i < flows->n; i++)
        if (is_being_read(&flows->all[i]))
            deliver(op, flows, &flows->all[i], end);
    return true;
}

bool flows_read_step(struct coll_op *op, struct flows *flows)
{
    struct flow_reader *reader = &flows->reader;

    while (reader->nended < reader->nstarted && end_read(op, flows))
        continue;
    while (reader->nstarted < reader->nsteps &&
           reader->nstarted - reader->nended < FLOW_READS)
        start_read(op, flows);
    op->io = reader->reads[reader->nended % FLOW_READS].io;
    return reader->nended == reader->nsteps;
}
